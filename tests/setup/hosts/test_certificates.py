"""The CAs of hosts and of pods follow the same rules, and those of earlier releases still work."""

import ssl
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from pgregent.common.adapters import x509
from pgregent.setup.hosts import certificates
from pgregent.setup.hosts.certificates import Ca
from pgregent.setup.kubernetes import authority
from tests.rigs.lenient_der import with_a_default_written_out
from tests.rigs.refusals import refused

pytestmark = pytest.mark.needs("openssl")

_REQUEST = "openssl req -x509 -nodes -days 9 -keyout key -out crt"
_EC = "-newkey ec -pkeyopt ec_paramgen_curve:P-256"
_SIGNS = "-addext keyUsage=critical,keyCertSign,cRLSign"
STORED = {
    "of hosts in 0.6": f"-config /dev/null {_EC} -subj /O=pgregent/CN=main {_SIGNS} "
    "-addext basicConstraints=critical,CA:TRUE,pathlen:0",
    "of pods in 0.6": f"{_EC} -subj /CN=pods {_SIGNS}",
    "with RSA, as Helm makes it": f"-newkey rsa:2048 -subj /CN=helm {_SIGNS}",
    "with P-384": f"-newkey ec -pkeyopt ec_paramgen_curve:P-384 -subj /C=DE/CN=own {_SIGNS}",
    "with Ed25519": f"-newkey ed25519 -subj /CN=own {_SIGNS}",
    "with Ed448": f"-newkey ed448 -subj /CN=own {_SIGNS}",
    "with RSA-PSS": f"-newkey rsa-pss -subj /CN=own {_SIGNS}",
    "with the serial number 0": f"{_EC} -subj /CN=own -set_serial 0 {_SIGNS}",
    "with a chosen identifier": f"{_EC} -subj /CN=own -addext subjectKeyIdentifier=0102 "
    f"-addext authorityKeyIdentifier=none {_SIGNS}",
}


def of_hosts(name: str) -> Ca:
    return certificates.new_ca(name)


def of_pods(name: str) -> Ca:
    files = authority.create(name)
    return Ca(certificates=files["ca.crt"].decode(), key=files["tls.key"].decode())


def for_host(ca: Ca, previous: str = "") -> str:
    return certificates.issue(ca, Path("ca.key"), "db1", ["db1", "192.0.2.1"], previous)


def for_pod(ca: Ca) -> str:
    root = ca.certificates.encode()
    _, request = x509.new_request("CN=pg-0")
    secret = {"ca.crt": root, "tls.crt": root, "tls.key": ca.key.encode()}
    return authority.sign(secret, request.encode(), b"subjectAltName=DNS:db1\n").decode()


def made_with(options: str, place: Path) -> Ca:
    subprocess.run(f"{_REQUEST} {options}".split(), cwd=place, check=True, capture_output=True)
    return Ca(certificates=(place / "crt").read_text(), key=(place / "key").read_text())


def openssl(words: str, given: str, place: Path) -> str:
    return subprocess.check_output(["openssl", *words.split()], input=given, cwd=place, text=True)


def require_accepted(certificate: str, ca: Ca, place: Path) -> None:
    """Python's clients are this strict from 3.13 on."""
    (place / "roots").write_text(ca.certificates)
    strictly = "-x509_strict -purpose sslserver -verify_hostname db1"
    openssl(f"verify {strictly} -CAfile roots", certificate, place)


both_cas = pytest.mark.parametrize("create", [of_hosts, of_pods])
both_issuers = pytest.mark.parametrize("issue", [for_host, for_pod])


@both_cas
def test_a_new_ca_has_any_name_and_needs_no_program(
    create: Callable[[str], Ca], monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    for name in ("pg", "n" * 53):
        with monkeypatch.context() as patch:
            patch.setenv("PATH", str(tmp_path))
            ca = create(name)
            issued = (for_host(ca), for_pod(ca))
        for certificate in issued:
            require_accepted(certificate, ca, tmp_path)
        assert "CA:TRUE, pathlen:0" in openssl("x509 -text", ca.certificates, tmp_path)


@both_cas
@both_issuers
def test_a_peer_whose_clock_is_hours_behind_accepts_a_new_certificate(
    create: Callable[[str], Ca], issue: Callable[[Ca], str], tmp_path: Path
) -> None:
    ca = create("pg")
    (tmp_path / "roots").write_text(ca.certificates)
    its_time = int(time.time()) - 14 * 3600
    assert "OK" in openssl(f"verify -attime {its_time} -CAfile roots", issue(ca), tmp_path)


@both_issuers
@pytest.mark.parametrize("kind", STORED)
def test_a_stored_ca_still_issues(issue: Callable[[Ca], str], kind: str, tmp_path: Path) -> None:
    ca = made_with(STORED[kind], tmp_path)
    require_accepted(issue(ca), ca, tmp_path)


@both_issuers
def test_a_key_may_be_encrypted_only_with_an_empty_passphrase(
    issue: Callable[[Ca], str], tmp_path: Path
) -> None:
    ca = of_hosts("pg")

    def with_key(options: str) -> Ca:
        return Ca(certificates=ca.certificates, key=openssl(options, ca.key, tmp_path))

    require_accepted(issue(with_key("pkey -traditional")), ca, tmp_path)
    require_accepted(issue(with_key("pkey -aes256 -passout pass:")), ca, tmp_path)
    for form in ("", "-traditional"):
        with refused("", "encrypted"):
            issue(with_key(f"pkey {form} -aes256 -passout pass:secret"))


@both_issuers
def test_a_ca_without_extensions_still_issues(issue: Callable[[Ca], str], tmp_path: Path) -> None:
    ca = made_with(f"-config /dev/null {_EC} -subj /CN=own", tmp_path)
    openssl("verify -CAfile crt", issue(ca), tmp_path)


def test_an_intermediate_ca_issues_only_under_its_root(tmp_path: Path) -> None:
    root = made_with(f"{_EC} -subj /CN=root {_SIGNS}", tmp_path)
    (below := tmp_path / "below").mkdir()
    ca = made_with(f"{_EC} -subj /CN=below -CA ../crt -CAkey ../key {_SIGNS}", below)
    both = Ca(certificates=root.certificates + ca.certificates, key=ca.key)
    require_accepted(for_host(both), both, tmp_path)
    secret = {"tls.crt": ca.certificates.encode(), "tls.key": ca.key.encode()}
    authority.check(secret | {"ca.crt": root.certificates.encode()})
    with refused("", "would reject"):
        authority.check(secret | {"ca.crt": ca.certificates.encode()})


def test_a_stored_certificate_of_a_host_is_kept(tmp_path: Path) -> None:
    ca = made_with(STORED["of hosts in 0.6"], tmp_path)
    (host := tmp_path / "host").mkdir()
    signed = "-config /dev/null -CA ../crt -CAkey ../key -addext basicConstraints=CA:FALSE"
    own = made_with(f"{_EC} -subj /O=pgregent/OU=db1 {signed}", host)
    stored = f"# DNS:db1,IP:192.0.2.1\n{own.key}{own.certificates}"
    assert for_host(ca, stored) == stored != for_host(of_hosts("other"), stored)


@both_issuers
@pytest.mark.parametrize(
    "options",
    [
        "-config /dev/null -addext basicConstraints=CA:FALSE",
        "-addext nameConstraints=permitted;DNS:example.org",
    ],
)
def test_nothing_is_issued_that_no_peer_would_accept(
    issue: Callable[[Ca], str], options: str, tmp_path: Path
) -> None:
    with refused("", "would reject"):
        issue(made_with(f"{_EC} -subj /CN=own {options}", tmp_path))


@both_issuers
def test_a_ca_that_is_not_in_strict_der_is_not_blamed_on_its_key(
    issue: Callable[[Ca], str], tmp_path: Path
) -> None:
    ca = made_with(STORED["with RSA, as Helm makes it"], tmp_path)
    with refused("", "strict DER", "ca.key" if issue is for_host else "CA"):
        issue(Ca(certificates=with_a_default_written_out(ca.certificates), key=ca.key))


def test_expiry_times_are_read_from_each_form_of_a_certificate(tmp_path: Path) -> None:
    ca = made_with(STORED["with the serial number 0"], tmp_path)
    trusted = openssl("x509 -addtrust serverAuth", ca.certificates, tmp_path)
    (file := tmp_path / "all.pem").write_text(ca.certificates + trusted + for_host(ca))
    days = [round((at - time.time()) / 86400) for at in x509.read_expiry_times(file)]
    assert days == [9, 9, certificates.HOST_DAYS]
    for text in (ca.key, ssl.DER_cert_to_PEM_cert(b"damaged")):
        file.write_text(text)
        with pytest.raises(ValueError, match="certificate"):
            x509.read_expiry_times(file)


def test_an_agent_starts_without_the_library() -> None:
    program = """
import sys, pgregent.daemon.main, pgregent.daemon.wiring
assert "cryptography.x509" not in sys.modules
"""
    subprocess.run([sys.executable, "-c", program], check=True)
