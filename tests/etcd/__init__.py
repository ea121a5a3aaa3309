"""Moves from a real etcd to Warlock. scripts/etcd.sh runs these tests."""
