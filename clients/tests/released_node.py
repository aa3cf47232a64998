"""Today's clients on a node of the last release. `make test-released` runs this file."""

import pytest
from test_checkout import test_checkout_resumes_from_every_state  # noqa: F401


@pytest.fixture(scope="module")
def one_shard(start_cluster):
    return start_cluster(shards=1)
