# Installs the Python client, and packs and installs the JavaScript client outside the checkout. Scripts source it, and set NEBLO first.
clients=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
tools=${CARGO_TARGET_DIR:-$clients/../../target}/client-contract
NEBLO_JAVASCRIPT=$(mktemp -d)
trap 'rm -rf "$NEBLO_JAVASCRIPT"' EXIT
export NEBLO NEBLO_JAVASCRIPT PATH=$tools/bin:$PATH PYTHONPATH=$clients/python/tests PYTHONDONTWRITEBYTECODE=1

[ -x "$tools/bin/pip" ] || python3 -m venv "$tools"
"$tools/bin/pip" install --quiet --no-compile --constraint "$clients/python/tests/requirements.txt" \
    "$clients/python" fastapi httpx pytest pytest-timeout uvicorn wsproto
(
    cd "$clients/javascript"
    npm ci --no-audit --no-fund
    npm pack --loglevel warn --pack-destination "$NEBLO_JAVASCRIPT"
    cd "$NEBLO_JAVASCRIPT"
    echo '{ "type": "module" }' >package.json
    npm install --offline --no-audit --no-fund ./neblo-*.tgz
    ln -s "$clients"/javascript/node_modules/{express,ws} node_modules
    cp "$clients"/contract/*.mjs "$clients"/javascript/tests/* "$clients"/../../examples/javascript/*.mjs .
) >&2
