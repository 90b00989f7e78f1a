"""Creates the data directory of a new cluster, by initdb or from a backup."""

from pgregent.common.utilities.asyncio_tasks import FileRunner
from pgregent.common.utilities.atomic_files import remove_file, write_file
from pgregent.member.server.conf import access_files, post_bootstrap
from pgregent.member.server.datadir import buffercache, from_backup, roles
from pgregent.member.server.datadir.clone import make_new_data_dir, new_data_dir
from pgregent.member.server.datadir.swap import check_replaceable
from pgregent.member.server.server_config import ServerConfig
from pgregent.postgres.programs import tools


async def initdb(config: ServerConfig, files: FileRunner) -> ServerConfig:
    """Create a new cluster's data in `new_data_dir`, with initdb or from a backup. Return the
    settings with the programs for that data."""
    check_replaceable(config)
    await files(make_new_data_dir, config)
    if config.bootstrap.restoration is not None:
        config = await from_backup.restore(config, config.bootstrap.restoration)
    else:
        await _initdb(config)
        if config.bootstrap.creates_buffercache:
            buffercache.request_creation(new_data_dir(config), config.owner)
    await files(access_files.write_first_hba, config, new_data_dir(config))
    roles.request_creation(new_data_dir(config), config.owner)
    if config.bootstrap.post_bootstrap:
        post_bootstrap.set_due(new_data_dir(config))
    return config


async def _initdb(config: ServerConfig) -> None:
    pwfile = config.state_dir / "initdb.pw"
    if config.superuser.password:
        write_file(pwfile, config.superuser.password + "\n", config.owner)
    try:
        await tools.initdb(
            config.bin_dir,
            new_data_dir(config),
            superuser=config.superuser.user,
            pwfile=pwfile if config.superuser.password else None,
            options=config.bootstrap.initdb,
            owner=config.owner,
        )
    finally:
        remove_file(pwfile)
