# What `run` and `release` share: they install tools, and time their steps. Both read this file at the top of the repository.

# With CI=true, a test whose tool is missing fails.
export CI=true CARGO_TERM_COLOR=never CARGO_INCREMENTAL=0
target=${CARGO_TARGET_DIR:-$PWD/target}
times=()

# Runs a command, and prints its time.
step() {
    local began=$SECONDS
    printf '\n== %s\n' "$*"
    "$@"
    times+=("$(printf '%5d s  %s' $((SECONDS - began)) "$*")")
    echo "${times[-1]}"
}

# Lists the times of all steps that have passed.
print_times() {
    printf '%s\n' '' "${times[@]}"
    printf '%5d s  in all\n' "$SECONDS"
}

# Installs Debian's packages for each program that is missing. The arguments are PROGRAM:PACKAGES.
install_missing() {
    local wanted packages=()
    for wanted; do
        command -v "${wanted%%:*}" >/dev/null || read -ra packages <<<"${packages[*]} ${wanted#*:}"
    done
    if [ ${#packages[@]} != 0 ]; then
        apt-get update
        DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends "${packages[@]}"
    fi
}

# Installs a package of conda-forge into the folder `target`, if its program is missing. The arguments are PROGRAM and PACKAGE.
install_from_conda() {
    export PATH=$PATH:$target/$2/bin
    command -v "$1" >/dev/null || micromamba create -q -y -p "$target/$2" -c conda-forge "$2"
}

install_build_tools() {
    install_missing 'cc:gcc libc6-dev' git:git python3:python3
    cargo clippy --version >/dev/null 2>&1 || rustup component add clippy
    cargo fmt --version >/dev/null 2>&1 || rustup component add rustfmt
    cargo fetch --locked
}

# Installs the programs that the tests in `neblo-app/tests` run.
install_test_tools() {
    install_missing nft:nftables ip:iproute2 miniupnpd:miniupnpd dnsmasq:dnsmasq-base tayga:tayga conntrack:conntrack \
        mount.exfat-fuse:exfat-fuse mkfs.exfat:exfatprogs mkfs.ext4:e2fsprogs chromium:chromium firefox-esr:firefox-esr \
        curl:curl wget:wget /usr/sbin/sshd:openssh-server nc.openbsd:netcat-openbsd
    install_from_conda ipfs kubo
}

# Runs `cargo doc` on the crates that clippy has checked. For that, it sets the same two variables as `cargo clippy`.
document() {
    RUSTC_WORKSPACE_WRAPPER=$(rustc --print sysroot)/bin/clippy-driver CLIPPY_ARGS=-D__CLIPPY_HACKERY__warnings__CLIPPY_HACKERY__ \
        cargo doc --workspace --all-features --no-deps --locked "$@"
}
