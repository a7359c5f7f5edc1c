"""Instances with a private part. The cluster stores only its hash, and a release needs the part itself."""

import base64
import hashlib


def with_private_part(private: str) -> str:
    """Returns the whole text of an instance. `private` must be 32 random characters."""
    digest = base64.urlsafe_b64encode(hashlib.sha256(private.encode()).digest())
    return f"@{digest[:12].decode()}.{private}"


def shown_part(instance: str) -> str:
    return instance.partition(".")[0]
