"""Restored data takes no timeline that another server could take. These tests need no server."""

import pytest

from pgregent.core.wal import skipped_timelines as skips
from pgregent.core.wal.skipped_timelines import last_skipped_by_restore


@pytest.mark.parametrize("in_archive", [1, 7])
def test_a_cluster_that_restores_itself_skips_ten_numbers(in_archive: int) -> None:
    assert last_skipped_by_restore(of_cluster=7, in_archive=in_archive, is_own_data=True) == 17


@pytest.mark.parametrize(
    ("of_cluster", "is_own_data"),
    [
        pytest.param(0, False, id="a new cluster"),
        pytest.param(30, False, id="another cluster on the same timeline"),
        pytest.param(29, True, id="a copy whose original has gone further"),
    ],
)
def test_a_copy_skips_56_numbers_of_its_original(of_cluster: int, is_own_data: bool) -> None:
    last = last_skipped_by_restore(of_cluster=of_cluster, in_archive=30, is_own_data=is_own_data)
    assert last == 30 + 56


def test_a_cluster_far_above_the_archive_still_skips_its_own_numbers() -> None:
    assert last_skipped_by_restore(of_cluster=90, in_archive=1, is_own_data=False) == 100


def test_a_copy_stays_above_whatever_its_original_and_that_ones_standby_cluster_do_next() -> None:
    last = last_skipped_by_restore(of_cluster=0, in_archive=1, is_own_data=False)
    restored = last_skipped_by_restore(of_cluster=1, in_archive=1, is_own_data=True)
    promoted = (1 + skips.AFTER_PROMOTION, 1 + skips.AFTER_PROMOTION_FROM_OWN_TIMELINE)
    assert all(their_last + 1 <= last for their_last in (restored, *promoted))


def test_a_promoted_standby_cluster_stays_above_an_upstream_that_has_lost_its_register() -> None:
    assert skips.AFTER_PROMOTION > skips.AFTER_LOST_REGISTER


def test_a_search_for_history_files_gets_past_those_that_a_promotion_has_skipped() -> None:
    assert max(skips.AFTER_PROMOTION, skips.AFTER_PROMOTION_FROM_OWN_TIMELINE) < skips.LONGEST_GAP
