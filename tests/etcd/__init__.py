"""Moves from a real etcd to Warlock. scripts/stages/etcd.sh runs these tests."""
