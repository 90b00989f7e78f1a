"""Checks the history of clients' operations for anomalies.

A checker returns a description of each violation, so an empty list means that the history is
correct.
"""

from tests.rigs.cluster.checkers.appends import not_serializable
from tests.rigs.cluster.checkers.bank import Balances, Entry, Transfer, wrong_sums
from tests.rigs.cluster.checkers.history import Answered, Op
from tests.rigs.cluster.checkers.lists import Append, ReadList, Transaction
from tests.rigs.cluster.checkers.progress import progress, seen_and_gone
from tests.rigs.cluster.checkers.registers import CompareAndSet, Read, not_linearizable
from tests.rigs.cluster.checkers.terms import (
    late_acknowledgements,
    shared_terms,
    stale_reads,
    terms,
    writers_of_terms,
)

__all__ = [
    "Answered",
    "Append",
    "Balances",
    "CompareAndSet",
    "Entry",
    "Op",
    "Read",
    "ReadList",
    "Transaction",
    "Transfer",
    "late_acknowledgements",
    "not_linearizable",
    "not_serializable",
    "progress",
    "seen_and_gone",
    "shared_terms",
    "stale_reads",
    "terms",
    "writers_of_terms",
    "wrong_sums",
]
