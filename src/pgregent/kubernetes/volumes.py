"""Enlarges the members' volumes. The size in a StatefulSet is immutable, so it has to be created
again; its pods keep running, and the new one adopts them."""

import re
from fractions import Fraction
from functools import partial

from pgregent.core.errors import Refused, Unavailable
from pgregent.kubernetes.api_server import Object
from pgregent.kubernetes.release import Release

_QUANTITY = re.compile(r"(\d+(?:\.\d+)?)(m|[kKMGTPE]i?|)")


def parse_size(quantity: str) -> Fraction:
    """Return the bytes of a quantity such as 1.5Gi, which Kubernetes stores as 1536Mi. Raises
    Refused."""
    if not (match := _QUANTITY.fullmatch(quantity)):
        raise Refused(f"storage.size: found {quantity!r}, expected a size such as 10Gi")
    number = Fraction(match[1])
    unit = match[2]
    if unit in ("", "m"):
        return number / 1000 if unit else number
    return number * (1024 if unit.endswith("i") else 1000) ** ("KMGTPE".index(unit[0].upper()) + 1)


def size_for_new_claims(stateful_set: Object) -> str:
    return _requested(stateful_set["spec"]["volumeClaimTemplates"][0])


def _requested(claim: Object) -> str:
    return claim["spec"]["resources"]["requests"]["storage"]


def grow(release: Release, size: str) -> None:
    """Raises Refused, Unavailable."""
    release.retry(partial(_take_step, release, size))


def _take_step(release: Release, size: str) -> None:
    """Raise Unavailable while there is a StatefulSet with another size."""
    wanted = parse_size(size)
    found = release.api.stateful_set(release.name)
    if found is None or parse_size(present := size_for_new_claims(found)) == wanted:
        return
    if parse_size(present) > wanted:
        raise Refused(f"storage.size: volumes cannot shrink; set it to {present} or more")
    names = [f"data-{release.name}-{ordinal}" for ordinal in range(found["spec"]["replicas"])]
    for claim in release.api.claims():
        name = claim["metadata"]["name"]
        if name in names and parse_size(_requested(claim)) < wanted:
            try:
                release.api.resize_claim(name, size)
            except Refused as refused:
                raise Refused(
                    f"storage.size: could not enlarge the claim {name}; it must be bound, and its "
                    f"storage class needs allowVolumeExpansion: {refused}"
                ) from None
            release.steps.show(f"requested {size} for the claim {name}")
    release.api.delete_stateful_set(release.name, found["metadata"]["uid"])
    raise Unavailable("StatefulSet", "is being deleted without its pods")
