"""The protocol, written once as coroutines. `runtime` explains how threads and asyncio run them."""
