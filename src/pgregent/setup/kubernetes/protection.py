"""Keeps Argo CD from deleting a release's claims and Secrets. They are not in Git, but have the
label by which it may track an Application. Functions raise Refused, Unavailable."""

import re

from pgregent.setup.kubernetes.api_server import ApiServer, Object

_SECRETS = ("passwords", "ca", "members-ca", "active-client", "active-passwords", "active-ca")
ANNOTATIONS = {
    "argocd.argoproj.io/compare-options": "IgnoreExtraneous",
    "argocd.argoproj.io/sync-options": "Prune=false,Delete=false",
}
_PATCH = {"metadata": {"annotations": ANNOTATIONS}}


def protect_claims(api: ApiServer, release: str) -> list[Object]:
    """Return the claims, also those of removed members."""
    own = re.compile(f"data-{re.escape(release)}-[0-6]")
    claims = [claim for claim in api.claims() if own.fullmatch(claim["metadata"]["name"])]
    for metadata in (claim["metadata"] for claim in claims):
        if not ANNOTATIONS.items() <= metadata.get("annotations", {}).items():
            api.patch_claim(metadata["name"], _PATCH)
    return claims


def protect_secrets(api: ApiServer, release: str) -> None:
    """Protect those that the chart or its Job has generated."""
    for suffix in _SECRETS:
        api.patch_secret_if_present(f"{release}-{suffix}", _PATCH)
