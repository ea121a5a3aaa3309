/** What the client knows of commands. A test compares it with the cluster's command table. */

/** They change nothing, so they need no serial. */
export const READS = new Set(
  `bitcount bitfield_ro bitpos dbsize digest dump eval_ro evalsha_ro exists expiretime fcall_ro
   feed.list geodist geohash geopos georadius_ro georadiusbymember_ro geosearch get getbit
   getrange hexists hexpiretime hget hgetall hkeys hlen hmget hpexpiretime hpttl hrandfield
   hscan hstrlen httl hvals key.prefix key.range keys lcs lindex llen lock.check lock.info
   lock.list lock.queue lock.scan lpos lrange mget object pexpiretime pfcount pttl randomkey
   scan scard sdiff session.info session.list session.scan sinter sintercard sismember smembers
   smismember sort_ro srandmember sscan strlen substr sunion touch ttl type xinfo xlen xpending
   xrange xread xrevrange zcard zcount zdiff zinter zintercard zlexcount zmscore zrandmember
   zrange zrangebylex zrangebyscore zrank zrevrange zrevrangebylex zrevrangebyscore zrevrank
   zscan zscore zunion`.split(/\s+/),
);

/** They concern keys that they do not name. */
const ON_ALL_KEYS = 'dbsize flushall flushdb key.prefix key.range keys randomkey scan swapdb'.split(
  ' ',
);

const nameOf = ([name]: readonly unknown[]) => (typeof name === 'string' ? name.toLowerCase() : '');

export const isGuard = (words: readonly unknown[]): boolean => nameOf(words) === 'lock.guard';

export const isOnAllKeys = (words: readonly unknown[]): boolean =>
  ON_ALL_KEYS.includes(nameOf(words));

/** Whether a command on data, or the one inside a guard, changes nothing and does not wait. */
export function isRead(words: readonly unknown[]): boolean {
  const name = nameOf(isGuard(words) ? words.slice(3) : words);
  return READS.has(name) && !(name === 'xread' && words.some((it) => nameOf([it]) === 'block'));
}
