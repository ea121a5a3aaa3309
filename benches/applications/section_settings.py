"""What the ways for threads and for asyncio share."""

TTL_SECONDS = 30
WRITE_AND_RELEASE = """
if redis.call('get', KEYS[1]) ~= ARGV[1] then return redis.error_reply('the lock was lost') end
redis.call('set', KEYS[2], ARGV[2])
return redis.call('del', KEYS[1])
"""
