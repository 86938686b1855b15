#!/usr/bin/env bash
# Installs, uses, upgrades and removes the packages, in the overlay of overlay.sh.
set -euo pipefail
shopt -s inherit_errexit
source tests/outside/install/support.sh
# Anywhere else, this script would delete the records of a real node.
[[ $PPID == 1 && $PWD == /run/install-test ]] || fail "start this test with tests/outside/install/packages.sh"
version=$1
cd dist

sudo() { "$@"; }

finish() {
    (($? == 0)) || tail -n 20 /tmp/*.log >&2
}
trap finish EXIT

# The machine may have Kelda. Container images keep dpkg from installing manuals, and indexing them takes long.
start_afresh() {
    dpkg --purge kelda >/tmp/dpkg.log 2>&1
    rm -rf /var/lib/kelda /etc/kelda /usr/local/bin/kelda /etc/dpkg/dpkg.cfg.d /var/lib/man-db/auto-update
    ! getent passwd kelda >/dev/null || userdel kelda
    hash -r
}

# start_node UNIT: with the command line and the user that systemd would take from it.
start_node() {
    local command
    read -ra command < <(sed -n 's/^ExecStart=//p' "$1")
    setpriv --reuid "$(sed -n 's/^User=//p' "$1")" --regid "$(sed -n 's/^Group=//p' "$1")" --clear-groups --no-new-privs \
        env --chdir=/ "${command[@]}" >/tmp/node.log 2>&1 &
    node=$!
    kelda cluster health --wait --timeout 1m >/dev/null
}

stop_node() {
    kill "$node"
    wait "$node" || fail "the node ended with $? after SIGTERM"
}

# commands WORD...: this command and all below it, as --help lists them.
commands() {
    local name
    echo "$*"
    for name in $("$@" --help | sed -n '/^Commands:/,/^$/s/^  \([a-z][a-z-]*\) .*/\1/p'); do
        [[ $name == help ]] || commands "$@" "$name"
    done
}

# is_complete PREFIX
is_complete() {
    expect "$1/bin/kelda is the binary" "$1/bin/kelda $version" "$(command -v kelda) $(kelda --version)"
    expect "every command has a man page" "$(commands kelda | tr ' ' - | sort)" \
        "$(basename -s .1.gz "$1"/share/man/man1/kelda*.1.gz | sort)"
    [[ $(zcat "$1/share/man/man1/kelda-serve.1.gz") == *'\-\-data\-dir'* ]] || fail "the page of serve lacks its flags"
    # shellcheck disable=SC2016 # The inner shell expands them.
    expect "bash completes commands" topic "$(bash -c 'source "$0"; COMP_WORDS=(kelda topi) COMP_CWORD=1
        _kelda kelda topi kelda; echo "${COMPREPLY[@]}"' "$1/share/bash-completion/completions/kelda")"
    ls "$1"/share/zsh/*/_kelda "$1/share/fish/vendor_completions.d/kelda.fish" >/dev/null
    zgrep -q '^memberlist .*MPL-2.0' "$1/share/doc/kelda/THIRD-PARTY.gz" || fail "the licences of the libraries are missing"
    if command -v systemd-analyze >/dev/null; then
        # By its name, so that systemd must find it. It reports an unknown key, but does not fail.
        expect "systemd accepts the unit" "" "$(systemd-analyze verify --man=no kelda.service 2>&1 | grep -i kelda)"
    else
        echo "not checked: systemd-analyze is not installed"
    fi
}

the_examples_of_the_configuration_start_a_node() {
    # Without the other nodes, the name service and the bucket, which this test lacks.
    sed -E '/^#(seeds|bootstrap_expect) /d; s/node1.example.com/127.0.0.1/; s/^#([a-z_]+ =)/\1/'"; s|s3://[^\"]*|$(mktemp -d)|" \
        /etc/kelda/kelda.toml >/tmp/examples.toml
    head -c 32 /dev/urandom | base64 | install -m 600 /dev/stdin /etc/kelda/gossip.keys
    kelda init /tmp/secrets --host 127.0.0.1 --no-context >/dev/null
    eval "$(sed -n 's|^#   \(install .*\)DIR|\1/tmp/secrets|p' /etc/kelda/kelda.toml)"
    kelda serve --config /tmp/examples.toml --ephemeral --address 127.0.0.1 >/tmp/node.log 2>&1 &
    node=$!
    kelda cluster health --wait --timeout 1m --ca-file /tmp/secrets/ca.crt --token-file /tmp/secrets/operator/admin.token >/dev/null
    stop_node
    rm -r /etc/kelda/{gossip.keys,secrets} /tmp/secrets
    ok "the examples of the configuration start a node"
}

the_debian_package_works() {
    local unit=/usr/lib/systemd/system/kelda.service link=/etc/systemd/system/multi-user.target.wants/kelda.service
    documented debian >/tmp/dpkg.log 2>&1
    is_complete /usr
    [[ $(dpkg-query -W -f '${Depends}' kelda) == *"libc6 (>= "* ]] || fail "the package does not depend on the C library"
    expect "dpkg verifies the files" "" "$(dpkg --verify kelda)"
    expect "the data directory is private" "kelda:kelda 700" "$(stat -c '%U:%G %a' /var/lib/kelda)"
    [[ ! -L $link ]] || fail "the package enables the service before it is configured"
    the_examples_of_the_configuration_start_a_node
    start_node "$unit"
    quick_start env
    stop_node

    echo '# Mine.' >>/etc/kelda/kelda.toml
    # As `systemctl enable` does.
    mkdir -p "${link%/*}"
    ln -s "$unit" "$link"
    dpkg --install kelda_*.deb >/tmp/dpkg.log 2>&1
    dpkg --remove kelda >/tmp/dpkg.log 2>&1
    expect "an upgrade and a removal keep the configuration" "# Mine." "$(tail -n 1 /etc/kelda/kelda.toml)"
    dpkg --purge kelda >/tmp/dpkg.log 2>&1
    expect "a purge removes the program, its configuration and its link" "" "$(ls -d /usr/bin/kelda /etc/kelda "$link" 2>/dev/null)"
    dpkg --install kelda_*.deb >/tmp/dpkg.log 2>&1
    start_node "$unit"
    expect "the records survive the purge" $'hello\nworld' "$(kelda consume greetings)"
    stop_node
}

the_tarball_works() {
    documented tarball >/tmp/tar.log
    documented service
    is_complete /usr/local
    grep -q 'Apache License' /usr/local/share/doc/kelda/LICENSE
    start_node /usr/local/lib/systemd/system/kelda.service
    quick_start env
    stop_node
}

documented checksums >/tmp/checksums.log
expect "both packages have a checksum" 2 "$(grep -c ': OK$' /tmp/checksums.log)"
start_afresh
the_debian_package_works
start_afresh
the_tarball_works
