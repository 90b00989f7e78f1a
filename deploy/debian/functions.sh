# A running agent imports modules and starts programs from its release long after it has started,
# so dpkg must not replace or remove those files. dpkg owns only $HOME_DIR/package. Programs run
# from $HOME_DIR/VERSION-HASH, a copy made of hard links, which stays for as long as it is in use.
HOME_DIR=/usr/lib/pgregent
COMMAND=/usr/bin/pgregent
UNITS="@UNITS@"
KEPT="# Kept by the removal of the package pgregent, until the next reboot."

has_systemd() {
    [ -d /run/systemd/system ]
}

is_running() {
    has_systemd || return 1
    case $(systemctl is-active "$1") in
    active | activating | deactivating | reloading) return 0 ;;
    *) return 1 ;;
    esac
}

# Every process of a release has that release's interpreter in its command line.
is_in_use() {
    echo "$1/bin/python" | grep -qsaFf - /proc/[0-9]*/cmdline
}

remove_unused_releases() {
    for release in "$HOME_DIR"/[0-9]*; do
        [ "$release" -ef "$HOME_DIR/current" ] || is_in_use "$release" || rm -rf "$release"
    done
}

remove_kept_unit() {
    if grep -qsxF "$KEPT" "/run/systemd/system/$1"; then rm "/run/systemd/system/$1"; fi
}
