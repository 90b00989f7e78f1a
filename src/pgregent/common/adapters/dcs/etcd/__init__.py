"""Uses etcd as the DCS. The entry point is `store.py`."""
