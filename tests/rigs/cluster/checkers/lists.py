"""Defines the records of transactions that append to lists and read them."""

from dataclasses import dataclass

from tests.rigs.cluster.checkers.history import Op


@dataclass(frozen=True, slots=True)
class Append:
    """An append to the list of `key`. Each `value` occurs only once in the whole history."""

    key: int
    value: int


@dataclass(frozen=True, slots=True)
class ReadList:
    """A read of the list of `key`. `values` is empty if the list did not exist."""

    key: int
    values: tuple[int, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Transaction(Op):
    """A transaction's appends and reads, in order. If `standby` is set, it read one snapshot on a
    standby, which may be of any age."""

    steps: tuple[Append | ReadList, ...]
    standby: bool = False

    def reads(self) -> list[ReadList]:
        """Return the transaction's reads."""
        return [step for step in self.steps if isinstance(step, ReadList)]

    def appends(self) -> list[Append]:
        """Return the transaction's appends, whether or not it committed."""
        return [step for step in self.steps if isinstance(step, Append)]

    def others(self) -> list[ReadList]:
        """Return the transaction's reads, without the values that it had appended itself."""
        mine = {append.value for append in self.appends()}
        return [ReadList(r.key, tuple(v for v in r.values if v not in mine)) for r in self.reads()]
