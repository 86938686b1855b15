# shellcheck shell=bash
# Where tools/install gets things from. The from_* functions only note what is missing, and `provide` then fetches it.
# So a refusal comes before any change, and each package manager starts once.

readonly TOOLS=$PWD/.tools
# One file for each tool, with its version. It is written last, so an interrupted installation is repeated.
readonly STAMPS=$TOOLS/installed

# What is missing: sentences for the user, and names of system packages.
# The bash 3.2 of macOS takes an empty array for an unset one, so each use of these says what then stands in its place.
manual=() apt=()
# Entries of the form "NAME VERSION PACKAGE".
conda=() pypi=() npm=() go=() cargo=()
# Programs that are taken out of Debian packages.
deb=()

# `has` asks about the system. What is in .tools/ is judged by its stamp, though make puts it on the PATH.
PATH=:$PATH:
while [[ $PATH == *":$TOOLS/bin:"* ]]; do PATH=${PATH%%:"$TOOLS"/bin:*}:${PATH#*:"$TOOLS"/bin:}; done
PATH=${PATH:1:${#PATH}-2}

fail() {
    echo "tools/install: $*" >&2
    exit 1
}

# Unlike `command -v`, `type` wants all of them.
has() { type "$@" >/dev/null 2>&1; }
has_conda() { [[ ${USE_CONDA:-yes} != no ]] && has micromamba; }
is_macos() { [[ $(uname -s) == Darwin ]]; }
may_change_system() { [[ ${CI:-} == true || ${INSTALL_SYSTEM_PACKAGES:-} == yes ]]; }

# home_of NAME: the file or folder without which a stamp means nothing.
home_of() {
    case $1 in
    grpcio-* | psycopg) echo "$TOOLS/venv/bin/python" ;;
    oidc-provider) echo "$TOOLS/npm/node_modules/$1" ;;
    node-types) echo "$TOOLS/npm/node_modules/@types/node" ;;
    *) echo "$TOOLS/bin/$1" ;;
    esac
}

# installed NAME VERSION
installed() { [[ -f $STAMPS/$1 && $(<"$STAMPS/$1") == "$2" && -e $(home_of "$1") ]]; }

# add_once ARRAY ENTRY
add_once() {
    local entries="$1[@]" entry
    for entry in ${!entries+"${!entries}"}; do
        [[ $entry != "$2" ]] || return 0
    done
    eval "$1+=(\"\$2\")"
}

# want ARRAY NAME VERSION [PACKAGE]
want() {
    [[ -n $3 ]] || fail "the version of $2 is pinned nowhere"
    installed "$2" "$3" || add_once "$1" "$2 $3 ${4:-$2}"
}

by_hand() { add_once manual "$1"; }
from_conda() { want conda "$@"; }
from_pypi() { want pypi "$@"; }
from_npm() { want npm "$@"; }
from_go() { want go "$@"; }
from_cargo() { want cargo "$@"; }

from_apt() {
    local package
    for package in "$@"; do add_once apt "$package"; done
}

# from_deb PROGRAM...: only unpacked, since installing the package would start a service.
from_deb() {
    local program
    for program in "$@"; do
        if installed "$program" debian; then
            continue
        elif has apt-get; then
            add_once deb "$program"
        else
            by_hand "$program"
        fi
    done
}

# quietly COMMAND...: shows the output only of a failure.
quietly() {
    "$@" >"$TOOLS/install.log" 2>&1 </dev/null && return 0
    tail -n 20 "$TOOLS/install.log" >&2
    echo "tools/install: this failed: $*" >&2
    return 1
}

# specs SEPARATOR ENTRY...: packages with their versions, as a package manager wants them.
specs() {
    local separator=$1 entry version package words=
    for entry in "${@:2}"; do
        read -r _ version package <<<"$entry"
        words+=" $package$separator$version"
    done
    echo "${words# }"
}

# register FOLDER ENTRY...: links the programs from a folder of .tools/ into .tools/bin, and stamps them.
register() {
    local folder=$1 entry name version
    for entry in "${@:2}"; do
        read -r name version _ <<<"$entry"
        [[ $folder == bin || ! -e $TOOLS/$folder/$name ]] || ln -sf "../$folder/$name" "$TOOLS/bin/$name"
        echo "$version" >"$STAMPS/$name"
    done
}

fetch_apt() {
    local as_root=(env DEBIAN_FRONTEND=noninteractive)
    ((EUID == 0)) || as_root=(sudo "${as_root[@]}")
    quietly "${as_root[@]}" apt-get update
    quietly "${as_root[@]}" apt-get install --yes --no-install-recommends -o DPkg::Lock::Timeout=300 "$@"
}

# With package lists of its own, which needs no root and leaves the system as it is.
fetch_deb() {
    local work=$TOOLS/deb program package downloads=()
    local options=(-o "Dir::State::Lists=$work/lists" -o "Dir::Cache=$work/cache" -o Acquire::Languages=none)
    rm -rf "$work"
    mkdir -p "$work"/{lists/partial,cache}
    quietly apt-get "${options[@]}" update
    for program in "$@"; do
        package=$program
        # A package of its own only since Debian 13.
        if [[ $program == promtool && -z $(apt-cache "${options[@]}" search --names-only '^promtool$') ]]; then
            package=prometheus
        fi
        add_once downloads "$package"
    done
    (cd "$work" && quietly apt-get "${options[@]}" download ${downloads[@]+"${downloads[@]}"})
    for package in "$work"/*.deb; do dpkg-deb --extract "$package" "$work"; done
    for program in "$@"; do
        mv "$(find "$work/usr" -type f -path "*bin/$program")" "$TOOLS/bin"
        register bin "$program debian"
    done
    rm -rf "$work"
}

fetch_conda() {
    local verb=create packages
    [[ ! -d $TOOLS/conda/conda-meta ]] || verb=install
    read -ra packages <<<"$(specs '==' "$@")"
    quietly micromamba "$verb" --yes --root-prefix "$TOOLS/conda-cache" --prefix "$TOOLS/conda" \
        --override-channels --channel conda-forge "${packages[@]}" || fail "USE_CONDA=no does without conda-forge"
    rm -rf "$TOOLS/conda-cache"
    register conda/bin "$@"
}

fetch_pypi() {
    local packages
    read -ra packages <<<"$(specs '==' "$@")"
    if [[ ! -x $TOOLS/venv/bin/python || ! -x $TOOLS/venv/bin/pip ]]; then
        rm -f "$STAMPS"/grpcio-*
        quietly python3 -m venv --clear "$TOOLS/venv"
    fi
    quietly "$TOOLS/venv/bin/python" -m pip install --no-compile --disable-pip-version-check "${packages[@]}"
    register venv/bin "$@"
}

fetch_npm() {
    local packages buf
    read -ra packages <<<"$(specs @ "$@")"
    quietly npm install --prefix "$TOOLS/npm" --save-exact --ignore-scripts --no-audit --no-fund "${packages[@]}"
    register npm/node_modules/.bin "$@"
    # The package's own command starts Node.js only to start this program, which takes as long as most calls.
    for buf in "$TOOLS"/npm/node_modules/@bufbuild/buf-*/bin/buf; do
        [[ ! -x $buf || " $* " != *" buf "* ]] || ln -sf "..${buf#"$TOOLS"}" "$TOOLS/bin/buf"
    done
}

fetch_go() {
    local entry
    for entry in "$@"; do
        # Else Go would write through a link, or refuse to replace it.
        rm -f "$TOOLS/bin/${entry%% *}"
        PATH=$TOOLS/bin:$PATH GOBIN=$TOOLS/bin GOFLAGS=-mod=mod quietly go install "$(specs @v "$entry")"
        register bin "$entry"
    done
}

# Not optimised: that would take far longer than these tools ever run.
fetch_cargo() {
    local packages
    read -ra packages <<<"$(specs @ "$@")"
    CARGO_PROFILE_DEV_DEBUG=false quietly cargo install --locked --debug --force --root "$TOOLS" "${packages[@]}"
    register bin "$@"
}

# fetch SOURCE TITLE ENTRY...
fetch() {
    local source=$1 title=$2 start=$SECONDS
    shift 2
    (($# > 0)) || return 0
    echo "installing $title: ${*%% *}"
    "fetch_$source" "$@"
    echo "  took $((SECONDS - start)) s"
}

refuse_what_cannot_be_installed() {
    local missing=(${manual[@]+"${manual[@]}"}) command="apt-get install --no-install-recommends ${apt[*]-}"
    ((EUID == 0)) || command="sudo $command"
    if ((${#apt[@]} > 0)); then
        if ! has apt-get; then
            missing+=("what Debian has in these packages: ${apt[*]-}")
        elif ! may_change_system; then
            missing+=("system packages: run '$command', or repeat this with INSTALL_SYSTEM_PACKAGES=yes")
        elif ((EUID != 0)) && ! has sudo; then
            missing+=("system packages: as root, run '${command#sudo }'")
        elif ((${#missing[@]} > 0)); then
            missing+=("system packages, which are installed once the rest is there: ${apt[*]-}")
        fi
    fi
    ((${#missing[@]} == 0)) || fail "nothing was changed. Please install:$(printf '\n  - %s' "${missing[@]}")"
}

# Stamps named *.version belong to programs from third-party wheels, which must not stay on the PATH.
has_old_layout() { compgen -G "$TOOLS/*.version" >/dev/null; }

# provide NAME...: fetches what was noted for these names.
provide() {
    refuse_what_cannot_be_installed
    if [[ -z ${apt[*]-}${deb[*]-}${conda[*]-}${pypi[*]-}${npm[*]-}${go[*]-}${cargo[*]-} ]]; then
        # These use nothing in .tools/.
        [[ ! $* =~ ^((system|test|package) ?)+$ ]] && has_old_layout || return 0
    fi
    if [[ -z ${TOOLS_ARE_LOCKED:-} ]] && has flock; then
        # Starts anew, as the call that held the lock may have done the work. With --close, a service that apt starts
        # does not inherit the lock.
        mkdir -p "$TOOLS"
        TOOLS_ARE_LOCKED=yes exec flock --close "$TOOLS/lock" tools/install "$@"
    fi
    if has_old_layout; then
        rm -rf "${TOOLS:?}"/{bin,venv,conda,installed} "$TOOLS"/*.version
        exec tools/install "$@"
    fi
    mkdir -p "$TOOLS/bin" "$STAMPS"
    fetch apt "system packages" ${apt[@]+"${apt[@]}"}
    fetch deb "from Debian's packages" ${deb[@]+"${deb[@]}"}
    fetch conda "from conda-forge" ${conda[@]+"${conda[@]}"}
    fetch pypi "from PyPI" ${pypi[@]+"${pypi[@]}"}
    fetch npm "from npm" ${npm[@]+"${npm[@]}"}
    fetch go "from source, with Go" ${go[@]+"${go[@]}"}
    fetch cargo "from source, with cargo" ${cargo[@]+"${cargo[@]}"}
}
