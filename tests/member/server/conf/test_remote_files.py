"""Over SQL, a server's files say the same as on its own host."""

from dataclasses import replace

import pytest

from pgregent.core.errors import Refused
from pgregent.member.server.conf import remote_files
from pgregent.postgres.conf import plain_files
from tests.rigs.postgresql.pg import Servers

pytestmark = pytest.mark.postgresql(14, 15, 18)


async def test_included_files_are_read(servers: Servers) -> None:
    server = await servers.primary("a")
    folder = server.data_dir
    (folder / "more.d/folder.conf").mkdir(parents=True)
    (folder / "more.d/1.conf").write_text("work_mem = '7MB'\n")
    (folder / "staff").write_text("anna\nben\n")
    added = {
        "postgresql.conf": "include_dir 'more.d'\ninclude_if_exists 'absent'\n",
        "pg_hba.conf": "\nhost all @staff all md5\n",
    }
    for name, text in added.items():
        with (folder / name).open("a") as file:
            file.write(text)
    start = plain_files.Start(data_dir=str(folder), directory=str(folder))
    local = await plain_files.read_setup(plain_files.LocalFiles(), start)
    async with server.session() as conn:
        remote = await remote_files.read_setup(conn)
        assert (remote.settings["work_mem"], remote.hba[-1]) == ("7MB", "host all anna,ben all md5")
        assert replace(remote, settings={}) == replace(local, settings={})
        (folder / "staff").unlink()
        with pytest.raises(Refused, match="staff does not exist"):
            await remote_files.read_setup(conn)
