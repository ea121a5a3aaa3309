package warlock;

import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Set;
import java.util.regex.Pattern;

/**
 * The words of commands. Inside this package, a word is a string with one character for each byte,
 * so binary data can be compared and looked up. A command is a list of words.
 */
final class Words {
    /** These change nothing, so they need no serial. */
    private static final Set<String> READS = Set.of("""
            bitcount bitfield_ro bitpos dbsize digest dump eval_ro evalsha_ro exists expiretime
            fcall_ro feed.list geodist geohash geopos georadius_ro georadiusbymember_ro geosearch
            get getbit getrange hexists hexpiretime hget hgetall hkeys hlen hmget hpexpiretime
            hpttl hrandfield hscan hstrlen httl hvals key.prefix key.range keys lcs lindex llen
            lock.check lock.info lock.list lock.queue lock.scan lpos lrange mget object pexpiretime
            pfcount pttl randomkey scan scard sdiff session.info session.list session.scan sinter
            sintercard sismember smembers smismember sort_ro srandmember sscan strlen substr sunion
            touch ttl type xinfo xlen xpending xrange xread xrevrange zcard zcount zdiff zinter
            zintercard zlexcount zmscore zrandmember zrange zrangebylex zrangebyscore zrank
            zrevrange zrevrangebylex zrevrangebyscore zrevrank zscan zscore zunion
            """.split("\\s+"));
    /** These concern keys that they do not name. */
    private static final Set<String> ON_ALL_KEYS = Set.of(
            "dbsize flushall flushdb key.prefix key.range keys randomkey scan swapdb".split(" "));
    private static final Pattern LABEL = Pattern.compile("[!-~]{1,200}");

    private Words() {}

    static String encode(String text) {
        return of(text.getBytes(StandardCharsets.UTF_8));
    }

    static String decode(String word) {
        return new String(bytes(word), StandardCharsets.UTF_8);
    }

    static String of(byte[] bytes) {
        return new String(bytes, StandardCharsets.ISO_8859_1);
    }

    static byte[] bytes(String word) {
        return word.getBytes(StandardCharsets.ISO_8859_1);
    }

    /** A word for a message, without characters that would control a log or a terminal. */
    static String quote(String word) {
        return '"' + decode(word).replaceAll("[\\p{C}\\p{Zl}\\p{Zp}]", "?") + '"';
    }

    static List<String> command(String name, Object... arguments) {
        List<String> words = new ArrayList<>(List.of(encode(name)));
        for (Object argument : arguments) {
            if (argument instanceof byte[] bytes) {
                words.add(of(bytes));
            } else if (argument instanceof CharSequence || argument instanceof Number) {
                words.add(encode(argument.toString()));
            } else {
                throw new IllegalArgumentException("an argument is a string, byte[] or a number, "
                        + "not " + (argument == null ? null : argument.getClass().getName()));
            }
        }
        return words;
    }

    static List<String> wrap(List<String> command, String... start) {
        List<String> words = new ArrayList<>(List.of(start));
        words.addAll(command);
        return words;
    }

    static boolean isRead(List<String> command) {
        return READS.contains(command.get(0).toLowerCase(Locale.ROOT));
    }

    static boolean isOnAllKeys(List<String> command) {
        return ON_ALL_KEYS.contains(command.get(0).toLowerCase(Locale.ROOT));
    }

    /** Checks a part of the owner of a lock. */
    static String label(String what, String label) {
        if (!LABEL.matcher(label).matches()) {
            throw new IllegalArgumentException(
                    what + " must be 1 to 200 printable ASCII characters without spaces");
        }
        return label;
    }

    static String lockName(String name) {
        String word = encode(name);
        if (word.isEmpty() || word.length() > 1024) {
            throw new IllegalArgumentException(
                    "the name of a lock has 1 to 1024 bytes, not " + word.length());
        }
        return word;
    }
}
