"""Creates the container `blocks` in a local Azurite. Arguments: port, account, key."""

import base64
import hmac
import sys
from email.utils import formatdate
from http.client import CREATED, HTTPConnection


def main(port: str, account: str, key: str) -> None:
    path = f"/{account}/blocks"
    headers = {"x-ms-date": formatdate(usegmt=True), "x-ms-version": "2023-11-03"}
    # Shared Key authorization signs eleven standard headers, all empty here.
    lines = ["PUT", *[""] * 11, *(f"{k}:{v}" for k, v in headers.items())]
    signed = "\n".join([*lines, f"/{account}{path}", "restype:container"])
    digest = hmac.digest(base64.b64decode(key), signed.encode(), "sha256")
    signature = base64.b64encode(digest).decode()
    headers["Authorization"] = f"SharedKey {account}:{signature}"
    connection = HTTPConnection("127.0.0.1", int(port), timeout=30)
    connection.request("PUT", f"{path}?restype=container", headers=headers)
    response = connection.getresponse()
    if response.status != CREATED:
        sys.exit(response.read().decode())


if __name__ == "__main__":
    main(*sys.argv[1:])
