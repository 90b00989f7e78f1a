"""The ends of the logs in the report of a failure, as for the cluster tests."""

from tests.rigs.cluster.fixtures import pytest_runtest_makereport

__all__ = ["pytest_runtest_makereport"]
