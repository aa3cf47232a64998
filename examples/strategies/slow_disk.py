"""Simulates a cloud's network disk, by adding a delay to every sync of a server."""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from servers import Failure, run

LIBRARY = "slow_sync.so"


@contextmanager
def delayed_syncs(parent: Path, delay_us: int) -> Iterator[dict[str, str]]:
    """Yields the environment variables under which each sync takes so much longer."""
    if delay_us == 0:
        yield {}
        return
    if not shutil.which("cc"):
        raise Failure("cc was not found: install a C compiler to simulate a slower disk")
    with TemporaryDirectory(prefix="slow-sync-", dir=parent) as folder:
        library, source = Path(folder, LIBRARY).resolve(), Path(__file__).with_name("slow_sync.c")
        flags = ["-shared", "-fPIC", "-O2", "-Wall", f"-DDELAY_US={delay_us}"]
        run("cc", *flags, "-o", library, source, "-ldl")
        # PostgreSQL may run as another user.
        library.parent.chmod(0o755)
        library.chmod(0o755)
        yield {"LD_PRELOAD": str(library)}


def require_delay(pids: list[int]) -> None:
    """Raises `Failure` unless each process has the library. A static binary ignores it."""
    for pid in pids:
        if LIBRARY not in Path(f"/proc/{pid}/maps").read_text():
            name = Path(f"/proc/{pid}/comm").read_text().strip()
            raise Failure(
                f"{name} has not loaded {LIBRARY}: use a dynamically linked binary, "
                "and a --dir without spaces, colons or noexec"
            )
