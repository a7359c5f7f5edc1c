import json
import math
import os
import re
import shlex
import ssl
import stat
from dataclasses import dataclass, field
from urllib.parse import quote

from ._errors import ConfigurationError

MOST_CONTROLLERS = 100
DEEPEST_LEVEL = 64
ADDRESS = re.compile(r"(?:[\w.-]{1,253}|\[(?=.*:.*\])[\w.:%-]{1,253}\]):0*([0-9]{1,5})", re.ASCII)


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
        return _parse(_decode(_read(path)))
    except (OSError, ValueError, RecursionError) as error:
        raise ConfigurationError(f"cannot use {path} as a client configuration: {error}") from error


def _read(path: str) -> bytes:
    status = os.stat(path)
    if not stat.S_ISREG(status.st_mode) or status.st_size > 1 << 20:
        raise ValueError("it must be a file of at most 1 MiB")
    # Containers get their secrets as read-only mounts, often with permissions that the user cannot change.
    if status.st_mode & 0o037 and not os.statvfs(path).f_flag & os.ST_RDONLY:
        raise ValueError(f"other users can access it: run chmod 600 {shlex.quote(path)}")
    with open(path, "rb") as file:
        return file.read()


def _decode(content: bytes) -> object:
    """Accepts the same JSON as the command `holdfast`. `tests/client-files.json` has examples, which test both."""
    try:
        text = content.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        line = error.object.count(b"\n", 0, error.start) + 1
        raise ValueError(f"malformed JSON in line {line}: save the file as UTF-8") from error
    values = json.loads(text, object_pairs_hook=_object, parse_int=_number, parse_float=_number, parse_constant=_number)
    if _depth(values) > DEEPEST_LEVEL:
        raise ValueError(f"it is nested deeper than {DEEPEST_LEVEL}")
    if re.search("[\ud800-\udfff]", json.dumps(values, ensure_ascii=False)):
        raise ValueError("it has an escaped surrogate without its other half")
    return values


def _object(members: list[tuple[str, object]]) -> dict[str, object]:
    values: dict[str, object] = {}
    for key, value in members:
        if key in values:
            raise ValueError(f"the key {json.dumps(key)} occurs twice in one object")
        values[key] = value
    return values


def _number(text: str) -> float:
    if not math.isfinite(number := float(text)):
        raise ValueError(f"{text[:20]} is too large, or not a number")
    return number


def _depth(value: object) -> int:
    parts = list(value.values()) if isinstance(value, dict) else value
    return 1 + max(map(_depth, parts), default=0) if isinstance(parts, list) else 0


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
        match = ADDRESS.fullmatch(address) if isinstance(address, str) else None
        if not match or not 0 < int(match[1]) < 65536:
            raise ValueError(f'{json.dumps(address)} in "controllers" must be host:port')
    if "-" not in values["account"]:
        raise ValueError('"account" must be a tag such as user-admin: put user- before the name')
    if not values["token"]:
        raise ValueError('"token" is empty')

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    server_name = None
    if values["ca-certificate"] == "system":
        tls.load_default_certs()
    else:
        # PEM allows any comment around a certificate, but `ssl` accepts only ASCII.
        pem = values["ca-certificate"].replace("\ufeff", "").encode("ascii", "replace").decode()
        try:
            tls.load_verify_locations(cadata=pem)
        except (ssl.SSLError, TypeError, ValueError) as error:
            raise ValueError('"ca-certificate" must be a PEM certificate or "system"') from error
        # Trust each of these certificates, even if it is not a root.
        tls.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        # Certificates from the cluster's own authority are valid under any address.
        if {b"Holdfast cluster " in each for each in tls.get_ca_certs(binary_form=True)} == {True}:
            server_name = "juju-apiserver"
    path = f"/model/{quote(values['model'], safe='')}/api" if values["model"] else "/api"
    return Configuration(controllers, values["account"], values["token"], path, tls, server_name)
