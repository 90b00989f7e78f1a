"""What a cluster needs of an image: the decisions, and a real server against its own programs."""

import shutil
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pgregent.operations.upgrade.steps.facts import PLUGINS
from pgregent.postgres.collations.changes import CollationChange, Comparison
from pgregent.postgres.collations.model import ICU, Collation, Definition
from pgregent.postgres.connections import sql
from pgregent.postgres.needs.model import Kind, Need, Needs, Source
from pgregent.postgres.needs.settings import with_settings
from pgregent.postgres.programs.installation import postgres_version
from pgregent.setup.kubernetes.chart_values import ImageChange
from pgregent.setup.kubernetes.image_check import obstacles
from pgregent.setup.kubernetes.image_check.survey import Survey, survey_server
from pgregent.setup.kubernetes.image_check.trial import try_image
from tests.operations.upgrade.check.examples import config_of, run
from tests.rigs import conda
from tests.rigs.cluster.plain import PlainCluster
from tests.rigs.cluster.upgrades import THIRD_PARTY
from tests.rigs.postgresql.pg import ADMIN, Pg, Servers
from tests.rigs.postgresql.versions import bin_dir_of

PRELOAD = "shared_preload_libraries"
CHANGE = ImageChange(image="pg:new", tag="new")


def test_only_a_tag_that_is_pulled_again_can_differ_from_itself() -> None:
    always = CHANGE.model_copy(update={"is_pulled_always": True})
    assert obstacles.may_differ(CHANGE, ["pg:new", "pg:old"])
    assert obstacles.may_differ(always, ["pg:new"])
    assert not obstacles.may_differ(CHANGE, ["pg:new", "pg:new"])
    assert not obstacles.may_differ(always, [])


@pytest.mark.parametrize(
    ("use", "values", "expected"),
    [
        ({"parameters": {PRELOAD: "a, b"}}, {"parameters": {PRELOAD: 'b,"c"'}}, "b c"),
        ({"parameters": {PRELOAD: "a"}, "of_functions": ["$libdir/a"]}, {}, ""),
        ({"parameters": {PRELOAD: "a"}, "of_functions": ["$libdir/b"]}, {}, "$libdir/b"),
        ({"parameters": {PRELOAD: "a"}, "stored": ["a"]}, {}, "a"),
        ({"altered": {PRELOAD: "a"}}, {"parameters": {PRELOAD: "b"}}, "a"),
        ({}, {"parameters": {"lc_time": "de_DE", "lc_numeric": "C"}}, "de_DE"),
        ({}, {"parameters": {"local_preload_libraries": "a"}}, "$libdir/plugins/a"),
        ({"stored": ["a", "b"], "missing": {"a"}}, {}, "b"),
        ({"stored": ["$libdir/a", "b"]}, {"mounts": ["/lib/a.so"]}, "b"),
        (
            {"stored": ["a", "/mounted/b", "/other/c"]},
            {"mounts": ["/mounted"], "parameters": {"dynamic_library_path": "$libdir:/mounted/x"}},
            "/other/c",
        ),
    ],
)
def test_an_image_needs_the_libraries_that_stay_in_use(
    use: Any, values: Any, expected: str
) -> None:
    items = (
        *(Need(Kind.LIBRARY, name, source=Source.DEFAULT) for name in use.get("stored", ())),
        *(Need(Kind.LIBRARY, name) for name in use.get("of_functions", ())),
    )
    running = obstacles.Use(
        needs=with_settings(Needs(major=15, items=items), use.get("parameters", {})),
        libdir="/lib",
        altered=use.get("altered", {}),
        missing={(Kind.LIBRARY, name) for name in use.get("missing", ())},
    )
    needed = obstacles.to_try(running, CHANGE.model_copy(update=values))
    assert [one.name for one in needed] == expected.split()


@pytest.mark.parametrize(("installed", "count"), [((15, 18), 0), ((15,), 1), ((18,), 1), ((), 2)])
def test_an_unfinished_upgrade_needs_both_versions(installed: tuple[int, ...], count: int) -> None:
    kept_pod_is_down = {"pg-0": {"main": 18, "main.upgrade-old": 15}, "pg-1": {}}
    assert len(list(obstacles.version_obstacles(kept_pod_is_down, installed))) == count


def test_a_changed_collation_can_be_accepted_but_not_a_missing_one() -> None:
    english = Definition(provider=ICU, locale="en")
    one = Collation(database="shop", name="en", definition=english, recorded="1", actual="1")
    changed = Comparison(changed=(CollationChange(collation=one, old="1", new="2"),))
    accepting = CHANGE.model_copy(update={"accepts_collations": True})

    def is_refused(comparison: Comparison, change: ImageChange) -> bool:
        return bool(obstacles.blocking(obstacles.collation_obstacles(comparison, change), change))

    assert is_refused(changed, CHANGE) and not is_refused(changed, accepting)
    assert is_refused(Comparison(unusable=((one, "no ICU"),)), accepting)


async def needs_of(pg: Pg) -> Survey:
    return await survey_server(lambda name: sql.session(pg.server, ADMIN, timeout=5, dbname=name))


@pytest.mark.postgresql(15)
async def test_only_what_works_on_the_running_server_is_an_obstacle(
    servers: Servers, bin_dir: Path
) -> None:
    pg = await servers.primary("a", shared_preload_libraries="pg_stat_statements")
    module = bin_dir.parent / "lib/autoinc.so"
    gone, lost, damaged = (pg.data_dir.parent / f"{name}.so" for name in ("gone", "lost", "bad"))
    for file in (gone, lost, damaged):
        shutil.copy(module, file)
        create = f"CREATE FUNCTION {file.stem}() RETURNS trigger LANGUAGE c AS '{file}', 'autoinc'"
        await pg.execute(create)  # pyright: ignore[reportArgumentType]
    await pg.execute("CREATE DATABASE broken")
    await pg.execute("ALTER DATABASE broken SET session_preload_libraries = missing")
    await pg.execute("ALTER SYSTEM SET session_preload_libraries = auto_explain")
    await pg.execute(
        """CREATE COLLATION absent (locale = 'C');
        CREATE TABLE t (a text COLLATE absent, b text COLLATE "en-x-icu" PRIMARY KEY);
        UPDATE pg_collation SET collcollate = 'xx_XX', collctype = 'xx_XX' WHERE collname = 'absent'
        """
    )
    gone.unlink()
    needs = await needs_of(pg)
    assert list(needs.use.needs.skipped) == ["broken"]
    change = CHANGE.model_copy(update={"parameters": {PRELOAD: "pg_stat_statements"}})
    assert {one.name for one in obstacles.to_try(needs.use, change)} == {
        *("pg_stat_statements", "auto_explain", str(lost), str(damaged))
    }
    assert await try_image(bin_dir, needs, change) == ([], Comparison())

    lost.unlink()
    damaged.write_text("This is no library.")
    found, _ = await try_image(bin_dir, needs, change)
    assert [sum(str(file) in one.text for one in found) for file in (lost, damaged)] == [1, 1]
    assert len(found) == 2


@pytest.mark.needs("micromamba")
async def test_an_image_must_allow_the_plugins_that_slots_use() -> None:
    bin_dir = bin_dir_of(18)

    async def refusals(needs: Survey, **parameters: str) -> list[str]:
        change = CHANGE.model_copy(update={"parameters": parameters})
        return [one.text for one in (await try_image(bin_dir, needs, change))[0]]

    allowing = {PLUGINS: f"pgoutput, {THIRD_PARTY}", PRELOAD: "pg_stat_statements"}
    with PlainCluster(bin_dir, 1, {"wal_level": "logical", **allowing}) as cluster:
        (server,) = cluster.servers
        create = "SELECT pg_create_logical_replication_slot('{}', '{}')".format
        run(server, create("builtin", "pgoutput"), create("feed", THIRD_PARTY))
        needs = await survey_server(config_of(server).local_session)
    assert await refusals(needs) == []

    # An earlier minor release lacks the parameter.
    settings = {name: value for name, value in needs.cluster.settings.items() if name != PLUGINS}
    earlier = replace(needs, cluster=replace(needs.cluster, settings=settings))
    (refusal,) = await refusals(earlier)
    assert "feed" in refusal and "builtin" not in refusal
    assert await refusals(earlier, **allowing) == []

    forbidding = replace(needs.cluster, settings={**settings, PLUGINS: "pgoutput"})
    assert await refusals(replace(needs, cluster=forbidding)) == [], "the slot fails already"


@pytest.mark.needs("micromamba")
async def test_an_image_whose_minor_release_reads_an_index_differently_must_be_accepted() -> None:
    new = conda.bin_dir(("postgresql=18.6",))
    with PlainCluster(conda.bin_dir(("postgresql=18.0", "icu=75")), 1, {}) as cluster:
        (server,) = cluster.servers
        run(server, "CREATE DATABASE shop TEMPLATE template0 ENCODING UTF8 LOCALE 'C.utf8'")
        open_session = config_of(server).local_session
        async with open_session("shop") as conn:
            await conn.execute("SET search_path = public")
            await conn.execute("CREATE EXTENSION ltree; CREATE TABLE places (path ltree)")
            await conn.execute("CREATE INDEX signatures ON places USING gist (path)")
        needs = await survey_server(open_session, [postgres_version(new)])
    assert any("signatures" in one.text for one in (await try_image(new, needs, CHANGE))[0])
    accepting = CHANGE.model_copy(update={"accepts_collations": True})
    found, comparison = await try_image(new, needs, accepting)
    assert found == []
    warnings = obstacles.collation_warnings(comparison, needs.use.needs.affected)
    assert any("signatures" in text for text in warnings)
