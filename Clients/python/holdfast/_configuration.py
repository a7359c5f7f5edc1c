import json
import os
import re
import ssl
import stat
from dataclasses import dataclass, field
from urllib.parse import quote

from ._errors import ConfigurationError

MOST_CONTROLLERS = 100


@dataclass(frozen=True)
class Configuration:
    """The contents of the file that `holdfast account add --save` writes."""

    controllers: list[str]
    account: str
    token: str = field(repr=False)
    api_path: str
    tls: ssl.SSLContext
    server_name: str | None
    """The name that a certificate must have. None means the host of the address."""


def load(path: str) -> Configuration:
    try:
        return _parse(json.loads(_read(path)))
    except (OSError, ValueError, RecursionError) as error:
        raise ConfigurationError(f"cannot use {path} as a client configuration: {error}") from error


def _read(path: str) -> bytes:
    status = os.stat(path)
    if not stat.S_ISREG(status.st_mode) or status.st_size > 1 << 20:
        raise ValueError("it must be a file of at most 1 MiB")
    # Containers get their secrets as read-only mounts, often with permissions that the user cannot change.
    if status.st_mode & 0o037 and not os.statvfs(path).f_flag & os.ST_RDONLY:
        raise ValueError(f"other users can access it: run chmod 600 {path}")
    with open(path, "rb") as file:
        return file.read()


def _parse(values: object) -> Configuration:
    if not isinstance(values, dict):
        raise ValueError("it must contain a JSON object")
    for key in ["account", "token", "ca-certificate", "model"]:
        if not isinstance(values.get(key), str):
            raise ValueError(f'"{key}" must be a string')
    controllers = values.get("controllers")
    if not isinstance(controllers, list) or not controllers:
        raise ValueError('"controllers" must list at least one address')
    if len(controllers) > MOST_CONTROLLERS:
        raise ValueError(f'"controllers" has {len(controllers)} addresses: list at most {MOST_CONTROLLERS}')
    for address in controllers:
        match = re.fullmatch(r"(?:[\w.-]+|\[[0-9a-fA-F:.]+\]):([0-9]+)", str(address))
        if not match or not 0 < int(match[1]) < 65536:
            raise ValueError(f'"{address}" in "controllers" must be host:port')

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    server_name = None
    if values["ca-certificate"] == "system":
        tls.load_default_certs()
    else:
        try:
            tls.load_verify_locations(cadata=values["ca-certificate"])
        except (ssl.SSLError, TypeError, ValueError) as error:
            raise ValueError('"ca-certificate" must be a PEM certificate or "system"') from error
        # Certificates from the cluster's own authority are valid under any address.
        if {b"Holdfast cluster " in each for each in tls.get_ca_certs(binary_form=True)} == {True}:
            server_name = "juju-apiserver"
    path = f"/model/{quote(values['model'], safe='')}/api" if values["model"] else "/api"
    return Configuration(controllers, values["account"], values["token"], path, tls, server_name)
