"""Checks a finished draw against its commitment, and prints each buyer's number.

python3 verify.py sha256:COMMITMENT ann bob < draw.json
"""

import argparse
import hashlib
import hmac
import json
import sys
import unicodedata


def number(key: bytes, value: str, buyer: str) -> int:
    """Returns the first 52 bits of HMAC-SHA-256(key, value, a zero byte, buyer)."""
    text = f"{value}\0{unicodedata.normalize('NFC', buyer)}"
    return int.from_bytes(hmac.digest(key, text.encode(), "sha256")[:8], "big") >> 12


def main() -> None:
    parser = argparse.ArgumentParser(description="Reads a finished draw, as JSON, from stdin.")
    parser.add_argument("commitment", help="as the shop published it before the value was known")
    parser.add_argument("buyer", nargs="*")
    arguments = parser.parse_args()
    try:
        draw = json.load(sys.stdin.buffer)
        key, value, mark = bytes.fromhex(draw.get("key", "")), draw["value"], int(draw["mark"])
    except (AttributeError, KeyError, TypeError, ValueError) as error:
        sys.exit(f"The input is not the JSON of a draw: {error!r}")
    if not key or value is None:
        sys.exit("The draw lacks its key or its value. The key is public once the sale is over.")
    if hashlib.sha256(key).hexdigest() != arguments.commitment.lower().removeprefix("sha256:"):
        sys.exit("The key does not match the commitment. This is not the announced draw.")
    print(f"The key matches. Check that the announced source gave {value!r}.", file=sys.stderr)
    for buyer in arguments.buyer:
        drawn = number(key, value, buyer)
        print(drawn, "admitted" if drawn < mark else "not-admitted", buyer, sep="\t")


if __name__ == "__main__":
    main()
