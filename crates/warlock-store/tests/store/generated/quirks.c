/* A Redis module whose commands break the rules that built-in commands follow.
 *
 * QUIRK.WRITE key shape   increments `key` and the undeclared `string0`, and replies in that shape
 * QUIRK.READ key shape    only replies; the shape `hidden` is the value of `string0`
 *
 * With the argument `trigger`, every change of `list3` also increments `string1`. Otherwise the
 * module takes the name of one that is known to have no triggers.
 */
#include <string.h>

static void *(*Call)(void *, const char *, const char *, ...);
static void (*AutoMemory)(void *);
static const char *(*StringPtrLen)(void *, size_t *);
static int (*ReplyWithArray)(void *, long);
static int (*ReplyWithCallReply)(void *, void *);
static int (*ReplyWithError)(void *, const char *);
static int (*ReplyWithLongLong)(void *, long long);
static int (*ReplyWithSimpleString)(void *, const char *);
static int (*CreateCommand)(void *, const char *, void *, const char *, int, int, int);
static void (*SetModuleAttribs)(void *, const char *, int, int);
static int (*SubscribeToKeyspaceEvents)(void *, int, void *);

enum { LIST_EVENTS = 1 << 4, DEPTH = 50000 };

static int is(void *word, const char *text) { return strcmp(StringPtrLen(word, NULL), text) == 0; }

static int reply(void *context, void **words, int count) {
    void *shape = words[count - 1];
    AutoMemory(context);
    if (is(shape, "never")) return 0;
    if (is(shape, "broken")) return ReplyWithSimpleString(context, "one\r\n$999999\r\ntwo");
    if (is(shape, "hidden")) {
        return ReplyWithCallReply(context, Call(context, "GET", "c", "string0"));
    }
    if (is(shape, "twice")) ReplyWithLongLong(context, 6);
    if (is(shape, "short")) ReplyWithArray(context, 1000);
    if (is(shape, "long")) ReplyWithArray(context, 0);
    if (is(shape, "early-error")) ReplyWithError(context, "ERR early");
    for (int depth = 0; is(shape, "deep") && depth < DEPTH; depth++) ReplyWithArray(context, 1);
    ReplyWithLongLong(context, 7);
    if (is(shape, "late-error")) ReplyWithError(context, "ERR late");
    return 0;
}

static int write_and_reply(void *context, void **words, int count) {
    AutoMemory(context);
    Call(context, "INCR", "s", words[1]);
    Call(context, "INCR", "c", "string0");
    return reply(context, words, count);
}

static int trigger(void *context, int type, const char *event, void *key) {
    AutoMemory(context);
    if (is(key, "list3")) Call(context, "INCR", "c", "string1");
    return 0;
}

#define IMPORT(name) (*(int (**)(const char *, void *))context)("RedisModule_" #name, &name)

int RedisModule_OnLoad(void *context, void **words, int count) {
    IMPORT(AutoMemory);
    IMPORT(Call);
    IMPORT(CreateCommand);
    IMPORT(ReplyWithArray);
    IMPORT(ReplyWithCallReply);
    IMPORT(ReplyWithError);
    IMPORT(ReplyWithLongLong);
    IMPORT(ReplyWithSimpleString);
    IMPORT(SetModuleAttribs);
    IMPORT(StringPtrLen);
    IMPORT(SubscribeToKeyspaceEvents);
    int has_trigger = is(words[0], "trigger");
    SetModuleAttribs(context, has_trigger ? "quirks" : "bf", 1, 1);
    return CreateCommand(context, "quirk.write", write_and_reply, "write", 1, 1, 1)
        || CreateCommand(context, "quirk.read", reply, "readonly", 1, 1, 1)
        || (has_trigger && SubscribeToKeyspaceEvents(context, LIST_EVENTS, trigger));
}
