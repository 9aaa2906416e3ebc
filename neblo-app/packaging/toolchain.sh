# Gives a Linux machine the tools that compile for Windows, macOS and other processors. The other scripts read this file.

target_dir=${CARGO_TARGET_DIR:-$PWD/target}

# Installs Debian's packages, unless the command of the first argument is there.
install_missing() {
    command -v "$1" >/dev/null && return
    if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null; then
        echo "$1 is missing. On Debian and Ubuntu: sudo apt-get install ${*:2}" >&2
        return 1
    fi
    { apt-get update && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends "${@:2}"; } >&2
}

name_for_debian() {
    case $1 in
        x86_64) echo amd64 ;;
        aarch64) echo arm64 ;;
        *) dpkg --print-architecture ;;
    esac
}

# Lets cargo find Rust's standard library for a target. It comes from rustup, or else from conda-forge.
add_target() {
    local target=$1 version sysroot
    [ -d "$(rustc --print target-libdir --target "$target")" ] && return
    version=$(rustc --version | cut -d' ' -f2)
    sysroot=$target_dir/sysroot/$version-$target
    if [ ! -d "$sysroot" ]; then
        rustup target add "$target" >&2 && return
        if ! command -v micromamba >/dev/null; then
            echo "Rust's standard library for $target is missing. Install rustup or micromamba." >&2
            return 1
        fi
        rm -rf "$sysroot.new"
        case $target in
            *-msvc) fetch_from_conda "rust-std-$target=$version" "$sysroot.new" ;;
            # Linking would need Apple's libraries, so only checks use this one.
            *-darwin) build_standard_library "$target" "$version" "$sysroot.new" check ;;
            *) build_standard_library "$target" "$version" "$sysroot.new" build ;;
        esac
        mv "$sysroot.new" "$sysroot"
    fi
    export "CARGO_TARGET_$(echo "$target" | tr a-z- A-Z_)_RUSTFLAGS=--sysroot=$sysroot"
}

fetch_from_conda() {
    micromamba create --quiet --yes --no-deps --override-channels --channel conda-forge --prefix "$2" "$1" >&2
}

# conda-forge has the library for MinGW only as source code, and that for macOS only for some versions of the compiler.
build_standard_library() {
    local target=$1 sysroot=$3 command=$4
    local libraries=$sysroot/lib/rustlib/$target/lib
    fetch_from_conda "rust-src=$2" "$sysroot"
    RUSTC_BOOTSTRAP=1 RUSTFLAGS="-Zforce-unstable-if-unmarked --cap-lints allow" cargo "$command" --release --locked \
        --manifest-path "$sysroot/lib/rustlib/src/rust/library/sysroot/Cargo.toml" --features "backtrace panic-unwind" \
        --target "$target" --target-dir "$sysroot/build" >&2
    mkdir -p "$libraries"
    find "$sysroot/build/$target/release" \( -name 'lib*-*.rlib' -o -name 'lib*-*.rmeta' \) -exec cp {} "$libraries" \;
    rm -rf "$sysroot/build"
}

# Checks the code for a target with the compiler and the linter. That links nothing, so it needs no C compiler for the target.
# Further arguments select cargo's targets. The default is all.
lint_for() {
    local target=$1 tool=$target_dir/no-c-compiler
    add_target "$target"

    # The check reads no compiled C code. So compiler and archiver need only create their files.
    mkdir -p "$target_dir"
    cat >"$tool" <<'END'
#!/bin/sh
for word; do case $word in *.a) : >"${word#-out:}" ;; esac; done
END
    chmod +x "$tool"
    export "CC_${target//-/_}=$tool" "AR_${target//-/_}=$tool"

    shift
    [ $# != 0 ] || set -- --workspace --all-targets
    exec cargo clippy --locked --target "$target" --keep-going "$@" -- -D warnings
}
