"""Enlarges the members' claims. Their template in the StatefulSet is immutable, and keeps the size
of the installation. The StatefulSet is never deleted to change that: Argo CD would take its claims
for leftovers, and prune them."""

from collections.abc import Collection
from fractions import Fraction

from pgregent.common.utilities import sizes
from pgregent.core.errors import Refused, Unavailable
from pgregent.setup.kubernetes import protection
from pgregent.setup.kubernetes.api_server import ApiServer, Object


def parse_size(quantity: str) -> Fraction:
    """Return the bytes of a quantity such as 1.5Gi, which Kubernetes stores as 1536Mi. Raises
    Refused."""
    if not sizes.QUANTITY.fullmatch(quantity):
        raise Refused(f"storage.size: found {quantity!r}, expected a size such as 10Gi")
    return sizes.parse_size(quantity)


def _requested(claim: Object) -> str:
    return claim["spec"]["resources"]["requests"]["storage"]


def require_applied(stateful_set: Object, rendered_size: str) -> None:
    """Raise Refused if Kubernetes must have rejected the manifest, whose template has this size."""
    present = _requested(stateful_set["spec"]["volumeClaimTemplates"][0])
    if rendered_size and parse_size(rendered_size) != parse_size(present):
        raise Refused(
            "storage.initialSize: Kubernetes cannot change the size in the StatefulSet, so that "
            f"was not updated; set this value to {present}, and apply the manifests again"
        )


def grow(api: ApiServer, release: str, members: Collection[str], size: str) -> list[str]:
    """Protect the claims of the release, and request at least `size` for those of these members.
    Return what the operator should know. Raises Refused, Unavailable."""
    wanted = parse_size(size)
    notes: list[str] = []
    claims = protection.protect_claims(api, release)
    # A claim without a volume must not keep the others from growing.
    for claim in sorted(claims, key=lambda claim: not _is_bound(claim)):
        name: str = claim["metadata"]["name"]
        if name.removeprefix("data-") not in members or "deletionTimestamp" in claim["metadata"]:
            continue
        if parse_size(present := _requested(claim)) > wanted:
            notes.append(f"the claim {name} keeps {present}, because volumes cannot shrink")
        elif parse_size(present) < wanted:
            _enlarge(api, claim, size)
            notes.append(f"requested {size} for the claim {name}")
    return notes


def _enlarge(api: ApiServer, claim: Object, size: str) -> None:
    name = claim["metadata"]["name"]
    if not _is_bound(claim):
        raise Unavailable(f"claim {name}", "has no volume yet, so it cannot be enlarged")
    try:
        api.patch_claim(name, {"spec": {"resources": {"requests": {"storage": size}}}})
    except Refused as refused:
        raise Refused(
            f"storage.size: could not enlarge the claim {name}; its storage class needs "
            f"allowVolumeExpansion: {refused}"
        ) from None


def _is_bound(claim: Object) -> bool:
    return claim["status"].get("phase") == "Bound"
