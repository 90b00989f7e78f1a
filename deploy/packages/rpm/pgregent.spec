# build.py fills in this file, and has already put the files into the build root.
%global _binary_payload w3.zstdio
%global _binary_filedigest_algorithm 8
%global _build_id_links none

Name: pgregent
Version: @VERSION@
Release: 1
Summary: High availability for PostgreSQL
License: MIT
# rpm would offer the package's own Python and OpenSSL to other packages, and require its interpreter.
AutoReqProv: no
Requires: glibc >= @GLIBC@, libgcc, libstdc++, ca-certificates, tzdata
Requires: diffutils, iproute, procps-ng, util-linux
Requires(pre): shadow-utils
Requires(posttrans): coreutils, diffutils, findutils, grep, util-linux
Recommends: logrotate

%description
When the primary fails, pgregent promotes a standby. This package has the
program with its own Python, and its systemd units. Installing, upgrading or
removing it starts and stops no service.

%files
@FILES@

# logrotate's file names this user, also on a host without PostgreSQL. PostgreSQL's RPMs create the same one.
%pre
getent group postgres >/dev/null || groupadd -r -o -g 26 postgres
getent passwd postgres >/dev/null ||
    useradd -r -o -u 26 -g postgres -M -d /var/lib/pgsql -s /bin/bash -c "PostgreSQL Server" postgres

# Not earlier, because rpm removes the previous version's files only after it has installed the new one.
%posttrans
set -e
@FUNCTIONS@
make_release_current
load_units

# $1 is the number of versions that remain.
%preun
set -e
@FUNCTIONS@
if [ "$1" = 0 ]; then keep_running_units; fi

%postun
set -e
@FUNCTIONS@
if [ "$1" = 0 ]; then remove_program_unless_running; fi
