"""Today's clients on a node of the last release. `make test-released` runs this file."""

import pytest
from test_after_sale import each_implementation
from test_checkout import test_checkout_resumes_from_every_state  # noqa: F401
from test_verdicts import sell_below_version_8


@pytest.fixture(scope="module")
def one_shard(start_cluster):
    return start_cluster("node.schema_max=7", shards=1)


@each_implementation
def test_unknown_member_costs_no_key(one_shard, language):
    sell_below_version_8(one_shard, language)
