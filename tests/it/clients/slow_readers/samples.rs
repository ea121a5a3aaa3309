//! The samples: for every command, a request with a long reply or the claim that it has none.
//!
//! `;` separates requests, and the last one is the subject of a sample. `word^N` repeats an
//! argument, and `$name` is a value that the fixture knows.

use super::commands;

/// Requests on the data of the fixture that can be repeated.
const REPEATABLE: &str = "
    GET string
    GET megabyte
    MGET string
    GETRANGE string 0 -1
    SUBSTR string 0 -1
    GETEX string PERSIST
    SET string x NX GET
    DUMP string
    LINDEX list 0
    LRANGE list 0 -1
    LPOS ones 1 COUNT 0
    LMOVE list list LEFT LEFT
    BLMOVE list list LEFT LEFT 0
    RPOPLPUSH list list
    BRPOPLPUSH list list 0
    SORT list ALPHA
    SORT_RO list ALPHA
    SMEMBERS set
    SRANDMEMBER set
    SSCAN set 0
    SINTER set
    SUNION set
    SDIFF set
    SHARED.READ shared
    HGET hash 1
    HMGET hash 1
    HGETEX hash FIELDS 1 1
    HVALS hash
    HGETALL hash
    HKEYS fields
    HRANDFIELD hash 1 WITHVALUES
    HSCAN hash 0
    HSCAN fields 0 COUNT 10000
    ZRANGE sorted 0 -1
    ZREVRANGE sorted 0 -1
    ZRANGEBYSCORE sorted -inf +inf
    ZREVRANGEBYSCORE sorted +inf -inf
    ZRANGEBYLEX sorted - +
    ZREVRANGEBYLEX sorted + -
    ZRANDMEMBER sorted
    ZSCAN sorted 0
    ZUNION 1 sorted
    ZINTER 1 sorted
    ZDIFF 1 sorted
    GEOSEARCH places FROMMEMBER 1 BYRADIUS 1 km
    GEORADIUS places 0 0 1 km
    GEORADIUS_RO places 0 0 1 km
    GEORADIUSBYMEMBER places 1 1 km
    GEORADIUSBYMEMBER_RO places 1 1 km
    XRANGE stream - +
    XREVRANGE stream + -
    XREAD STREAMS stream 0
    XREADGROUP GROUP group consumer STREAMS stream 0
    XCLAIM stream group consumer 0 1-1
    XAUTOCLAIM stream group consumer 0 0
    XINFO STREAM stream
    XINFO GROUPS groups
    XINFO CONSUMERS groups group
    XPENDING groups group
    SELECT 1; KEYS *
    SELECT 1; SCAN 0 COUNT 10000
    SELECT 1; KEY.PREFIX k LIMIT 10000
    SELECT 1; KEY.RANGE - + LIMIT 10000
    SELECT 2; RANDOMKEY
    EVAL return(redis.call('getex',KEYS[1],'persist')) 1 string
    EVAL_RO return(redis.call('get',KEYS[1])) 1 string
    EVALSHA $script 1 string
    EVALSHA_RO $script 1 string
    SCRIPT SHOW $script
    FCALL get0 1 string
    FCALL_RO get0 1 string
    FUNCTION LIST WITHCODE
    FUNCTION DUMP
    MULTI; GET string; EXEC
    MULTI; ACL LIST; EXEC
    LOCK.LIST
    LOCK.SCAN 0 COUNT 200 WITHINFO
    LOCK.INFO crowded
    LOCK.QUEUE crowded LIMIT 0 10000
    LOCK.HISTORY lost PREFIX COUNT 10000
    LOCK.GUARD guard $token GET string
    SESSION.INFO $session
    SESSION.LIST
    SESSION.SCAN 0 COUNT 200 WITHINFO
    SESSION.ONCE $session 1 GETRANGE string 0 200000
    SESSION.CALL $calls 1 1 0 GETRANGE string 0 200000
    LOCK.COMMIT $calls 2 1 section $section WRITE 4 GETRANGE string 0 200000
    HELLO 3; SESSION.WATCH $session
    FEED.LIST
    PUBSUB CHANNELS
    PUBSUB SHARDCHANNELS
    ETCD.TXN GET etcd
    ETCD.TXN_RO GET etcd
    ETCD.CHANGES 1
    ETCD.LEASE_RO TTL 1 KEYS
    ACL LIST
    ACL USERS
    ACL GETUSER large
    ACL LOG 10000
    SLOWLOG GET -1
    CLIENT LIST
    CLIENT LIST SCOPE NODE
    COMMAND
    COMMAND INFO
    COMMAND DOCS
    WARLOCK AUDIT
    WARLOCK USAGE
    WARLOCK QUOTA LIST
    SYNC
    WARLOCK BACKUP $backup 0
";

/// Requests that take their reply out of `copy`, each with the key that this is a copy of.
const TAKING: &[(&str, &str)] = &[
    ("string", "GETDEL copy"),
    ("string", "GETSET copy x"),
    ("list", "LPOP copy"),
    ("list", "RPOP copy"),
    ("list", "LMPOP 1 copy LEFT"),
    ("list", "BLPOP copy 0"),
    ("list", "BRPOP copy 0"),
    ("list", "BLMPOP 0 1 copy LEFT"),
    ("set", "SPOP copy"),
    ("hash", "HGETDEL copy FIELDS 1 1"),
    ("sorted", "ZPOPMIN copy"),
    ("sorted", "ZPOPMAX copy"),
    ("sorted", "ZMPOP 1 copy MIN"),
    ("sorted", "BZPOPMIN copy 0"),
    ("sorted", "BZPOPMAX copy 0"),
    ("sorted", "BZMPOP 0 1 copy MIN"),
];

/// Requests that wait or listen, each with what another client then sends.
const LISTENING: &[(&str, &str)] = &[
    ("XREAD BLOCK 0 STREAMS news $", "XADD news MAXLEN 1 * field $value"),
    ("SUBSCRIBE news", "PUBLISH news $value"),
    ("PSUBSCRIBE news*", "PUBLISH news $value"),
    ("SSUBSCRIBE news", "SPUBLISH news $value"),
    ("HELLO 3; CLIENT TRACKING ON BCAST", "SET $value x; DEL $value"),
    ("MONITOR", "EXISTS $name; EXISTS $name; EXISTS $name; EXISTS $name"),
    ("HELLO 3; WARLOCK WATCH *", "$writes"),
];

/// Commands whose reply has at most 64 KiB beside what it says of each argument, such as `ECHO`.
pub(super) const SHORT: &str = "
    acl|cat acl|deluser acl|dryrun acl|genpass acl|help acl|load acl|save acl|setuser acl|whoami
    append asking auth bitcount bitfield bitfield_ro bitop bitpos client|caching client|close-reason
    client|getname client|getredir client|help client|id client|info client|kill
    client|maint_notifications client|no-evict client|no-touch client|pause client|reply
    client|setinfo client|setname client|trackinginfo client|unblock client|unpause cluster|help
    cluster|info cluster|keyslot cluster|myid cluster|myshardid cluster|nodes cluster|replicas
    cluster|shards cluster|slaves cluster|slots command|count command|getkeys
    command|getkeysandflags command|help command|list config|get config|help config|resetstat
    config|rewrite config|set copy dbsize debug decr decrby del delex delifeq digest discard echo
    etcd.compact etcd.import etcd.lease etcd.login etcd.subscribe exists expire expireat expiretime
    feed.create feed.drop function|delete function|flush function|help function|kill function|load
    function|restore function|stats geoadd geodist geohash geopos geosearchstore getbit hdel hello
    hexists hexpire hexpireat hexpiretime hincrby hincrbyfloat hlen hmset hpersist hpexpire
    hpexpireat hpexpiretime hpttl hset hsetex hsetnx hstrlen httl incr incrby incrbyfloat increx
    info lastsave latency|doctor latency|graph latency|help latency|histogram latency|history
    latency|latest latency|reset lcs linsert llen lock.acquire lock.cancel lock.check lock.extend
    lock.force lock.getkeys lock.readcommands lock.release lolwut lpush lpushx lrem lset ltrim
    memory|doctor memory|help
    memory|malloc-stats memory|purge memory|stats memory|usage module|help module|list module|load
    module|loadex module|unload move mset msetex msetnx multi object|encoding object|freq
    object|help object|idletime object|refcount persist pexpire pexpireat pexpiretime pfadd pfcount
    pfmerge ping psetex pttl publish pubsub|help pubsub|numpat pubsub|numsub pubsub|shardnumsub
    psync punsubscribe quit readonly readwrite rename renamenx replconf reset restore role rpush
    rpushx sadd scard script|debug script|exists script|flush script|help script|kill script|load
    sdiffstore select sentinel|ckquorum sentinel|get-master-addr-by-name
    sentinel|get-primary-addr-by-name sentinel|help sentinel|master sentinel|masters sentinel|myid
    sentinel|primaries sentinel|primary sentinel|replicas sentinel|sentinels sentinel|slaves
    session.close session.open session.renew setbit setex setnx setrange shared.apply shared.hello
    shared.tag sintercard sinterstore sismember slowlog|help slowlog|len slowlog|reset smismember
    smove spublish srem strlen sunionstore sunsubscribe swapdb time touch ttl type unlink
    unsubscribe unwatch wait waitaof warlock|allowed warlock|cert warlock|digest warlock|help
    warlock|history warlock|local-reads warlock|members warlock|membership warlock|overview
    warlock|priority warlock|ready warlock|secure warlock|status warlock|token warlock|upgrade
    warlock|version watch xack xackdel xadd xdel xdelex xgroup|create xgroup|createconsumer
    xgroup|delconsumer xgroup|destroy xgroup|help xgroup|setid xinfo|help xlen xnack xsetid xtrim
    zadd zcard zcount zdiffstore zincrby zintercard zinterstore zlexcount zmscore zrangestore
    zrank zrem zremrangebylex zremrangebyrank zremrangebyscore zrevrank zscore zunionstore";

/// Commands with short replies that the test cannot try. They end the node, change its cluster,
/// connect to another server, remove the data, or write a snapshot.
pub(super) const UNCHECKED: &str = "
    shutdown warlock|promote warlock|remove warlock|leave warlock|replace warlock|voters
    warlock|readdress warlock|transfer warlock|reset warlock|join migrate flushall flushdb save
    bgsave bgrewriteaof warlock|snapshot
";

/// What each reader sends.
#[derive(Debug)]
pub(super) struct Sample {
    pub(super) requests: String,
    /// What another client sends afterwards.
    pub(super) trigger: &'static str,
    subject: String,
}

impl Sample {
    pub(super) fn of(requests: &str) -> Self {
        let subject = requests.rsplit("; ").next().unwrap().to_lowercase();
        Self { requests: requests.to_owned(), trigger: "", subject }
    }

    /// The name of its command in the table.
    pub(super) fn command(&self) -> &'static str {
        let words = || self.subject.split(' ');
        let names = commands().map(|it| it.name);
        let matching = names.filter(|it| it.split('|').eq(words().take(it.split('|').count())));
        matching.max_by_key(|it| it.len()).unwrap_or_else(|| panic!("no command: {self:?}"))
    }
}

pub(super) fn all() -> Vec<Sample> {
    let repeatable = REPEATABLE.lines().map(str::trim).filter(|it| !it.is_empty()).map(Sample::of);
    let taking = TAKING.iter().map(|(key, request)| Sample {
        requests: format!("MULTI; COPY {key} copy REPLACE; {request}; EXEC"),
        ..Sample::of(request)
    });
    let listening = LISTENING.iter().map(|(it, trigger)| Sample { trigger, ..Sample::of(it) });
    repeatable.chain(taking).chain(listening).collect()
}
