"""Runs the manual's shorter recipes on Debian 13, and tests upgrading hosts from Debian 12. The
long stories of setup/hosts/test_production.py also have a case for Debian 13."""

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.rigs.hosts import dcs_loss, packages, renewal, system_upgrade
from tests.rigs.hosts.debian import debian_13
from tests.rigs.hosts.demo import Demo
from tests.rigs.hosts.hosts import NEEDS, Hosts
from tests.rigs.hosts.installed import CLIENT, installed
from tests.rigs.hosts.recipes import RECIPES
from tests.rigs.hosts.second_month import checked_writes, fail_over
from tests.setup.hosts.production_helpers import FOURTH

pytestmark = [pytest.mark.needs(*NEEDS, "mmdebstrap"), pytest.mark.timeout(3600)]


@pytest.fixture(scope="module")
def built(tmp_path_factory: pytest.TempPathFactory) -> packages.Packages:
    return packages.build(tmp_path_factory.mktemp("packages"))


def check_failover(demo: Demo) -> None:
    demo.wait_healthy()
    with checked_writes(demo):
        fail_over(demo)


class TestOnOneCluster:
    """A class, so that its hosts are gone before the other tests make theirs."""

    @pytest.fixture(scope="class")
    @staticmethod
    def demo(built: packages.Packages, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Demo]:
        with installed(built, tmp_path_factory.mktemp("admin"), FOURTH, debian_13()) as found:
            found.wait_healthy()
            yield found

    def test_the_package_fails_over(self, demo: Demo) -> None:
        check_failover(demo)

    def test_the_dcs_is_rebuilt_with_the_operators_own_ca(self, demo: Demo) -> None:
        renewal.use_own_ca(demo)
        demo.wait_healthy()
        with checked_writes(demo) as applications:
            dcs_loss.dcs_is_rebuilt(demo, applications)
        check_failover(demo)

    @pytest.mark.parametrize("follow", RECIPES)
    def test_a_recipe(self, demo: Demo, follow: Callable[[Demo], None]) -> None:
        follow(demo)
        check_failover(demo)


def test_hosts_are_upgraded_from_debian_12(built: packages.Packages, tmp_path: Path) -> None:
    with installed(built, tmp_path, spare={}) as demo:
        with checked_writes(demo) as applications:
            system_upgrade.upgrade_hosts(demo, applications, debian_13())
        with checked_writes(demo) as applications:
            system_upgrade.upgrade_postgresql(demo, applications)
        check_failover(demo)


def test_the_workflows_trial_of_a_package(built: packages.Packages) -> None:
    with Hosts({"db1": 11}, CLIENT, debian_13()) as hosts:
        [host] = hosts.by_name.values()
        host.receive(built.program)
        host.receive(packages.ROOT / ".ci/try-package")
        host.sh("mkdir dist; mv pgregent_*.deb dist; ./try-package")
