#!/bin/sh
# Makes a virtual environment with these packages, unless it is there already. The binary embeds this script.
#
#   venv.sh PYTHON_VERSION DIRECTORY TEXT_OF_THE_REQUIREMENTS
set -eu

version="$1" venv="$2"
requirements="$(printf '# Python %s\n%s' "$version" "$3")"

is_installed() {
    [ -x "$venv/bin/python" ] && [ "$(cat "$venv/installed.txt" 2>/dev/null)" = "$requirements" ]
}

fail() {
    echo "$1" >&2
    exit 1
}

# pyenv reads .python-version only inside the checkout.
run_python() {
    said="$(PYENV_VERSION="$version" "python$version" "$@" 2>&1)" ||
        fail "install Python $version with its venv module, as python$version on the PATH (for example: pyenv install $version): $said"
}

is_installed && exit 0

# Of two processes that want the same environment, the second waits. The lock lasts while this shell has the file open.
mkdir -p -- "$(dirname -- "$venv")"
exec 9>"${venv%/}.lock"
run_python -c 'import fcntl; fcntl.flock(9, fcntl.LOCK_EX)'
is_installed && exit 0

# On standard output, so that an error begins with its cause.
echo "Installing Python packages into $venv"
run_python -m venv --clear -- "$venv"
printf '%s\n' "$requirements" >"$venv/requirements.txt"
said="$("$venv/bin/python" -m pip install --quiet --disable-pip-version-check -r "$venv/requirements.txt" 2>&1)" ||
    fail "pip could not install the packages of $venv/requirements.txt: $said"
mv "$venv/requirements.txt" "$venv/installed.txt"
