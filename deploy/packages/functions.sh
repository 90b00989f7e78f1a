# The scripts of the Debian package and of the RPM share these functions.
#
# A running agent imports modules and starts programs from its release long after it has started,
# so dpkg and rpm must not replace or remove those files. They own only $HOME_DIR/package. Programs
# run from $HOME_DIR/VERSION-HASH, a copy made of hard links, which stays for as long as it is in use.
HOME_DIR=/usr/lib/pgregent
COMMAND=/usr/bin/pgregent
OPERATIONS=/usr/share/doc/pgregent/operations.md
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

# Root's shell runs this file, and earlier releases let postgres write it. It is replaced by the
# copy that `install` has kept, because postgres may have changed it, or may still have it open.
protect_env() {
    file=/etc/pgregent/env
    original=/var/lib/pgregent/installed/env
    [ -f $original ] && [ -f $file ] || return 0
    if [ -n "$(find /etc/pgregent/ -maxdepth 0 \( ! -user root -o -perm /022 \))" ]; then
        echo "pgregent: not only root can change /etc/pgregent; do not run $file as root"
    elif [ -n "$(find -L $file \( ! -user root -o -perm /022 \))" ]; then
        install -o root -g postgres -m 0640 $original $file.new
        if ! cmp -s $original $file; then
            install -m 0600 $file $file.untrusted
            echo "pgregent: $file was changed, perhaps by postgres; that text is now in $file.untrusted"
        fi
        mv -T $file.new $file
    fi
}

# This fails before the release becomes current, so that systemd goes on starting the old one. The
# check runs as postgres, which owns the file. If it cannot be made, as when the file needs variables
# that only the service has, the installation goes on.
check_release() {
    file=/etc/pgregent/agent.yml
    [ -e $file ] || return 0
    said=$(runuser -u postgres -- "$1/bin/pgregent" agent --check $file 2>&1) && is_fit=yes || is_fit=
    echo "$said" >&2
    [ -z "$is_fit" ] || return 0
    case $said in
    *"[old_release]"*)
        echo "pgregent: the previous release stays in use; take these steps, and install again" >&2
        exit 1
        ;;
    esac
    echo "pgregent: the running agents were not checked; see \"Upgrade pgregent\" in $OPERATIONS" >&2
}

make_release_current() {
    protect_env
    release=$HOME_DIR/@RELEASE@
    if [ ! -d "$release" ]; then
        rm -rf "$release.new"
        cp -al "$HOME_DIR/package" "$release.new"
        sync -f "$release.new"
        mv -T "$release.new" "$release"
    fi
    [ "$release" -ef "$HOME_DIR/current" ] || check_release "$release"
    # By a rename, because archive_command or restore_command can run at any moment.
    ln -sfn @RELEASE@ "$HOME_DIR/current.new"
    mv -T "$HOME_DIR/current.new" "$HOME_DIR/current"
    [ -e $COMMAND ] || ln -sfn "$HOME_DIR/current/bin/pgregent" $COMMAND
    remove_unused_releases

    for release in "$HOME_DIR"/[0-9]*; do
        [ "$release" -ef "$HOME_DIR/current" ] ||
            echo "pgregent: ${release##*/} is still running; see \"Upgrade pgregent\" in $OPERATIONS"
    done
    for other in /usr/local/bin/pgregent /opt/pgregent/bin/pgregent $COMMAND; do
        [ ! -e $other ] || [ $other -ef "$HOME_DIR/current/bin/pgregent" ] ||
            echo "pgregent: $other is another installation; see \"Upgrade pgregent\" in $OPERATIONS"
    done
}

load_units() {
    for unit in $UNITS; do remove_kept_unit "$unit"; done
    if has_systemd; then systemctl daemon-reload || true; fi
}

# Without its unit file, systemd would not restart an agent, and would stop the service by killing
# all its processes, without a switchover.
keep_running_units() {
    for unit in $UNITS; do
        if is_running "$unit" && [ ! -e "/run/systemd/system/$unit" ]; then
            { echo "$KEPT" && cat "/usr/lib/systemd/system/$unit"; } >"/run/systemd/system/$unit"
            chmod 644 "/run/systemd/system/$unit"
        fi
    done
}

disable_removed_units() {
    for unit in $UNITS; do
        link=/etc/systemd/system/multi-user.target.wants/$unit
        if [ -L "$link" ] && [ ! -e "$link" ]; then rm "$link"; fi
    done
}

remove_program_unless_running() {
    running=
    for unit in $UNITS; do
        if is_running "$unit"; then running="$running $unit"; else remove_kept_unit "$unit"; fi
    done
    if has_systemd; then systemctl daemon-reload || true; fi

    remove_unused_releases
    for release in "$HOME_DIR"/[0-9]*; do
        if is_in_use "$release"; then running=${running:-" pgregent"}; fi
    done
    if [ -n "$running" ]; then
        echo "pgregent: still running:$running"
        echo "pgregent: nothing was stopped, but WITHOUT THE PACKAGE, POSTGRESQL DOES NOT START AT BOOT."
        echo "pgregent: install it again, or stop the services and delete $HOME_DIR and $COMMAND."
    else
        if [ $COMMAND -ef "$HOME_DIR/current/bin/pgregent" ]; then rm $COMMAND; fi
        rm -rf "$HOME_DIR"
    fi
}
