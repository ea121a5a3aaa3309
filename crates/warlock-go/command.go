package warlock

import (
	"fmt"
	"strconv"
	"strings"
)

// A command is its name and its arguments.
type command []string

// reads change nothing, so they need no serial.
var reads = setOf(`
	bitcount bitfield_ro bitpos dbsize digest dump eval_ro evalsha_ro exists expiretime fcall_ro
	feed.list geodist geohash geopos georadius_ro georadiusbymember_ro geosearch get getbit
	getrange hexists hexpiretime hget hgetall hkeys hlen hmget hpexpiretime hpttl hrandfield hscan
	hstrlen httl hvals key.prefix key.range keys lcs lindex llen lock.check lock.info lock.list
	lock.queue lock.scan lpos lrange mget object pexpiretime pfcount pttl randomkey scan scard
	sdiff session.info session.list session.scan sinter sintercard sismember smembers smismember
	sort_ro srandmember sscan strlen substr sunion touch ttl type xinfo xlen xpending xrange xread
	xrevrange zcard zcount zdiff zinter zintercard zlexcount zmscore zrandmember zrange
	zrangebylex zrangebyscore zrank zrevrange zrevrangebylex zrevrangebyscore zrevrank zscan
	zscore zunion
`)

// onAllKeys concern keys that they do not name.
var onAllKeys = setOf(`dbsize flushall flushdb key.prefix key.range keys randomkey scan swapdb`)

func commandOf(name string, arguments []any) (command, error) {
	words := command{name}
	for _, argument := range arguments {
		switch value := argument.(type) {
		case string:
			words = append(words, value)
		case []byte:
			words = append(words, string(value))
		case int, int8, int16, int32, int64, uint, uint8, uint16, uint32, uint64, float32, float64:
			words = append(words, fmt.Sprint(value))
		default:
			return nil, invalid("an argument is a string, []byte or a number, not %T", value)
		}
	}
	return words, nil
}

func (c command) isRead() bool      { return reads[strings.ToLower(c[0])] }
func (c command) isOnAllKeys() bool { return onAllKeys[strings.ToLower(c[0])] }

func (c command) appendTo(output []byte) []byte {
	output = append(strconv.AppendInt(append(output, '*'), int64(len(c)), 10), "\r\n"...)
	for _, word := range c {
		output = append(strconv.AppendInt(append(output, '$'), int64(len(word)), 10), "\r\n"...)
		output = append(append(output, word...), "\r\n"...)
	}
	return output
}

func decimal(number int64) string { return strconv.FormatInt(number, 10) }

func setOf(words string) map[string]bool {
	set := map[string]bool{}
	for _, word := range strings.Fields(words) {
		set[word] = true
	}
	return set
}
