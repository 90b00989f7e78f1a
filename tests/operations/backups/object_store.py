"""Runs SeaweedFS from conda-forge as an S3-compatible server on the loopback address."""

import json
import socket
import subprocess
import urllib.request
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path

from tests.rigs import conda
from tests.rigs.ports import free_ports
from tests.rigs.waiting import LIMIT_S, until

HOST, KEY, SECRET = "127.0.0.1", "backups", "secret-of-the-bucket"


@contextmanager
def object_store(place: Path) -> Generator[dict[str, object]]:
    """Yield pgBackRest's options for an empty bucket. The test needs "seaweedfs" and "openssl"."""
    place.mkdir()
    certificate = "req -x509 -newkey rsa:2048 -nodes -keyout s3.key -out s3.crt -subj"
    subprocess.run(["openssl", *certificate.split(), f"/CN={HOST}"], cwd=place, check=True)
    user = {"name": KEY, "credentials": [{"accessKey": KEY, "secretKey": SECRET}]}
    (place / "s3.json").write_text(json.dumps({"identities": [{**user, "actions": ["Admin"]}]}))
    names = [f"{s}.port{g}" for s in ("master", "volume", "filer", "s3") for g in ("", ".grpc")]
    ports = dict(zip(names, free_ports(len(names)), strict=True))
    command = [
        conda.bin_dir(conda.SEAWEEDFS) / "weed", "server", f"-dir={place}", f"-ip={HOST}",
        f"-ip.bind={HOST}", "-master.telemetry=false", "-master.volumeSizeLimitMB=64",
        "-volume.max=32", "-s3", "-s3.config=s3.json", "-s3.cert.file=s3.crt",
        "-s3.key.file=s3.key", "-s3.port.iceberg=0", "-s3.localSocket=s3.sock",
        "-filer.localSocket=filer.sock", *(f"-{name}={port}" for name, port in ports.items()),
    ]  # fmt: skip

    url = f"http://{HOST}:{ports['filer.port']}/buckets/backups/"
    (place / "url").write_text(url)

    def create_bucket() -> bool:
        socket.create_connection((HOST, ports["s3.port"]), LIMIT_S).close()
        urllib.request.urlopen(urllib.request.Request(url, method="POST"), timeout=LIMIT_S).close()
        return True

    with (
        (place / "weed.log").open("w") as log,
        subprocess.Popen(command, cwd=place, stdout=log, stderr=log) as server,
    ):
        try:
            until("SeaweedFS has the bucket", create_bucket, ignoring=OSError)
            yield {
                "repo1-type": "s3",
                "repo1-s3-endpoint": HOST,
                "repo1-storage-port": ports["s3.port"],
                "repo1-storage-verify-tls": False,
                "repo1-s3-uri-style": "path",
                "repo1-s3-bucket": "backups",
                "repo1-s3-region": "us-east-1",
                "repo1-s3-key": KEY,
                "repo1-s3-key-secret": SECRET,
            }
        finally:
            server.kill()


def delete_object(place: Path, key: str) -> None:
    """Delete a file in the bucket of the store that runs in `place`, as a lifecycle rule would."""
    url = (place / "url").read_text() + key.lstrip("/")
    urllib.request.urlopen(urllib.request.Request(url, method="DELETE"), timeout=LIMIT_S).close()
