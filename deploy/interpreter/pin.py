"""Writes conda-forge's newest Python 3.15 and its libraries to archives.lock: `make lock-python`.

Only this program needs micromamba, which chooses versions that fit together.
"""

import json
import os
import shutil
import subprocess
import sys

from deploy.interpreter.fetch import LOCK, PLATFORMS

_HEADER = "# `make lock-python` writes this file, and fetch.py reads it: addresses and SHA-256.\n"
_WANTED = "python=3.15.*=*_cp315"
_SHIPPED = (
    *("python", "openssl", "libsqlite", "libffi", "libexpat", "libmpdec"),
    *("libzlib", "bzip2", "liblzma", "zstd"),
    # Only where the build of SQLite needs ICU, which needs a newer libstdc++ than RHEL 9 has.
    *("icu", "libstdcxx"),
)
"""The CAs, the time zones and libgcc_s are the system's."""


def _newest(platform: str) -> list[str]:
    command = ["micromamba", "create", "--name", "pgregent", "--dry-run", "--json"]
    command += ["--override-channels", "--channel", "conda-forge", "--platform", platform]
    variables = os.environ | {"CONDA_OVERRIDE_GLIBC": "2.17"}
    done = subprocess.run([*command, _WANTED], env=variables, stdout=subprocess.PIPE, check=False)
    if done.returncode:
        sys.exit(f"micromamba found no Python for {platform}: {done.stdout.decode()}")
    chosen = {one["name"]: one for one in json.loads(done.stdout)["actions"]["LINK"]}
    channel = f"https://conda.anaconda.org/conda-forge/{platform}"
    shipped = (chosen[name] for name in _SHIPPED if name in chosen)
    return [f"{channel}/{one['fn']}#{one['sha256']}\n" for one in shipped]


def main() -> None:
    if not shutil.which("micromamba"):
        sys.exit("choosing the interpreter's versions needs micromamba: install it")
    LOCK.write_text(_HEADER + "".join("\n" + "".join(_newest(one)) for one in PLATFORMS.values()))


if __name__ == "__main__":
    main()
