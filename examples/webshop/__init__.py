"""A shop that sells, refunds and packs with Holdfast. README.md describes its files.

The shop, its payment provider and Holdfast share no transaction. Three rules keep them equal:

1. The shop stores each request with its key before it calls anybody.
2. Every call is safe to repeat with that key.
3. A job repeats each stored request until it has a final result.

The process may therefore die between any two lines, and any callback may be lost or come twice.

Nothing is packed unless the provider's present amount covers it: `packing.read_covered_order`.
"""
