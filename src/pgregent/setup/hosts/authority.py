"""The CA in the directory of `init`, and the three steps that replace it.

step   the hosts trust   their certificates are issued by
1      both CAs          the old CA
2      both CAs          the new CA
3      the new CA        the new CA

So hosts that are one step apart accept each other. Cross-signing would save a step, but the CAs of
`init` may not sign other CAs.
"""

import json
import secrets
from collections.abc import Iterable
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Self

from pydantic import TypeAdapter, ValidationError

from pgregent.common.utilities.atomic_files import remove_file, write_file
from pgregent.core.errors import Refused
from pgregent.setup.hosts import certificates
from pgregent.setup.hosts.certificates import Ca
from pgregent.setup.hosts.merge import BASES, read_text
from pgregent.setup.hosts.services import CA

CA_KEY = "ca.key"
_CHANGE = ".ca-change.json"
_NEXT = {
    1: "Step 1 of 3: the hosts trust both CAs. Give {ca} to all applications and gates now. "
    "When they and "
    "all hosts have it, run `pgregent init --ca-step 2`.",
    2: "Step 2 of 3: the new CA issues the certificates; applications need the {ca} of step 1. "
    "When all hosts are installed, run `pgregent init --ca-step 3`.",
    3: "Step 3 of 3: the hosts trust only the new CA. Give {ca} to all applications, so that they "
    "stop trusting the old one.",
}
_NEXT_OF_DCS = {
    1: "Step 1 of 3: the hosts trust both CAs of this site's DCS. When all hosts are installed, "
    "repeat this command with `--ca-step 2` in place of `--new-ca`.",
    2: "Step 2 of 3: the DCS's new CA issues the certificates. When all hosts are installed, "
    "repeat this command with `--ca-step 3`.",
    3: "Step 3 of 3: this site's DCS trusts only the new CA. Install all hosts.",
}
_EXPIRED = (
    "The old CA has expired, so the new one replaces it in one step. Install all hosts without "
    "delay, and give {ca} to all applications."
)


@dataclass(frozen=True, slots=True, kw_only=True)
class AuthorityChange:
    """The last change of the CA. It stays after step 3, so that every step can be repeated."""

    old: Ca
    new: Ca
    step: int

    @property
    def issuer(self) -> Ca:
        return self.old if self.step == 1 else self.new

    @property
    def files(self) -> Ca:
        both = self.old.certificates + self.new.certificates
        return Ca(
            certificates=self.new.certificates if self.step == 3 else both, key=self.issuer.key
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Authority:
    """`files` is what ca.crt and ca.key will contain. A host keeps a certificate that the CAs in
    `issuer` verify. `advice` says what the operator has to do next."""

    directory: Path
    files: Ca
    issuer: Ca
    change: AuthorityChange | None = None
    advice: str = ""

    @classmethod
    def plan(
        cls,
        directory: Path,
        name: str,
        in_use: str,
        *,
        begin: bool,
        step: int,
        is_of_dcs: bool = False,
    ) -> Self:
        """Plan the CA's files, and change nothing. `in_use` is the ca.crt of the last folders, and
        `step` is 0 to stay at the present one. No application knows a CA that `is_of_dcs`. Raises
        Refused."""
        if begin and step:
            raise Refused("--new-ca is step 1: install its folders before you use --ca-step")
        present = _read_files(directory)
        change = _read_change(directory)
        known = [in_use, change.files.certificates if change else ""]
        is_foreign = bool(in_use) and not certificates.have_common(
            "".join(known), present.certificates
        )
        advice = ""
        if begin and (change is None or change.step == 3 or is_foreign):
            # An operator who has a CA of their own puts it in the place of the old one.
            old = Ca(certificates=in_use, key="") if is_foreign else present
            new = present if is_foreign else certificates.new_ca(f"{name} {secrets.token_hex(4)}")
            certificates.find_issuer(new, directory / CA_KEY)
            is_expired = certificates.have_expired(old.certificates)
            change = AuthorityChange(old=old, new=new, step=3 if is_expired else 1)
            advice = _EXPIRED * is_expired
        elif is_foreign:
            raise Refused(
                f"{directory / CA} has none of the CAs that the hosts trust, so a host that got it "
                "would be cut off: run `pgregent init --new-ca` to change to this CA in steps, or "
                "restore ca.crt and ca.key from your backup"
            )
        elif step:
            if change is None:
                raise Refused(
                    "--ca-step: no new CA exists yet: begin with `pgregent init --new-ca`"
                )
            if step > change.step + 1:
                raise Refused(
                    "--ca-step 3: the hosts' certificates need the old CA: do step 2 first"
                )
            change = AuthorityChange(old=change.old, new=change.new, step=step)
        elif change is None or change.step == 3:
            return cls(directory=directory, files=present, issuer=present)
        if is_of_dcs:
            advice = _NEXT_OF_DCS[change.step]
        advice = (advice or _NEXT[change.step]).format(ca=directory / CA)
        return cls(
            directory=directory,
            files=change.files,
            issuer=change.issuer,
            change=change,
            advice=advice,
        )

    def write(self) -> None:
        """Write the CA's files if a change is under way. Raises Refused."""
        if self.change is None:
            return
        directory = self.directory
        write_file(directory / _CHANGE, json.dumps(asdict(self.change)))
        write_file(directory / CA, self.files.certificates)
        if self.files.key:
            write_file(directory / CA_KEY, self.files.key)
        else:
            remove_file(directory / CA_KEY)


def create(directory: Path, ca: Ca) -> None:
    """Write a new cluster's CA. Raises Refused."""
    write_file(directory / CA_KEY, ca.key)
    write_file(directory / CA, ca.certificates)


def last_generated(directory: Path, hosts: Iterable[str], file: str = CA) -> str:
    """Return the CAs in the last generated folders; empty if there are none."""
    generated = (read_text(directory / BASES / name / file) for name in hosts)
    return next(filter(None, generated), "")


def _read_files(directory: Path) -> Ca:
    text = read_text(directory / CA)
    if text is None:
        raise Refused(f"{directory / CA} is missing: copy it back from any host's folder")
    if not certificates.have_common(text, text):
        raise Refused(f"{directory / CA} has no valid certificate: copy it from any host's folder")
    return Ca(certificates=text.removesuffix("\n") + "\n", key=read_text(directory / CA_KEY) or "")


def _read_change(directory: Path) -> AuthorityChange | None:
    text = read_text(directory / _CHANGE)
    try:
        return None if text is None else TypeAdapter(AuthorityChange).validate_json(text)
    except ValidationError:
        raise Refused(f"{directory / _CHANGE} is damaged: restore it from your backup") from None
