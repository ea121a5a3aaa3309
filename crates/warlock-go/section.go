package warlock

import (
	"context"
	"sync"
)

// Section collects the writes under a lock, which are committed together with the release.
type Section struct {
	lock *Lock

	mutex     sync.Mutex
	writes    []command
	mistake   error           // A write that was refused, which forbids the commit.
	words     map[string]bool // The arguments of all writes.
	keys      map[string]bool // The keys of the first writes, as many as resolved.
	resolved  int
	writesAll bool
}

// WithSection is WithLock for work that reads and writes keys of the cluster. If work returns nil,
// its writes are committed with the release: exactly once, in one step, and only if the lock is
// still held.
//
// After ErrUnknown, all writes were executed or none. After ErrPartial, one has failed and the
// others stay. After any other error, nothing was written.
func (c *Client) WithSection(
	ctx context.Context, name string, work func(context.Context, *Section) error,
	options ...LockOption,
) error {
	lock, err := c.Lock(ctx, name, options...)
	if err != nil {
		return err
	}
	s := &Section{lock: lock, words: map[string]bool{}, keys: map[string]bool{}}
	if err := lock.run(ctx, func(ctx context.Context, _ *Lock) error {
		if err := work(ctx, s); err != nil {
			return err
		}
		s.mutex.Lock()
		defer s.mutex.Unlock()
		return s.mistake
	}); err != nil {
		return err
	}
	return s.commit(ctx)
}

// Token is the fencing token of the section's lock.
func (s *Section) Token() int64 { return s.lock.token }

// Read executes a command that changes nothing, at once. It refuses a key with a collected write,
// which it would not see.
func (s *Section) Read(ctx context.Context, name string, arguments ...any) (Reply, error) {
	read, err := commandOf(name, arguments)
	if err != nil {
		return Reply{}, err
	}
	if !read.isRead() {
		return Reply{}, invalid("%q may change data: pass it to Write", name)
	}
	if misses, err := s.missesWrite(ctx, read); err != nil {
		return Reply{}, err
	} else if misses {
		return Reply{}, invalid("%q would not see a collected write: read before you write", name)
	}
	return s.lock.do(ctx, read)
}

// Write collects a command for the commit. If it fails, the section writes nothing.
func (s *Section) Write(name string, arguments ...any) error {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	write, err := commandOf(name, arguments)
	if err == nil {
		err = s.lock.Err()
	}
	if err != nil {
		s.mistake = err
		return err
	}
	for _, word := range write[1:] {
		s.words[word] = true
	}
	s.writes, s.writesAll = append(s.writes, write), s.writesAll || write.isOnAllKeys()
	return nil
}

func (s *Section) missesWrite(ctx context.Context, read command) (bool, error) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if len(s.writes) > 0 && (s.writesAll || read.isOnAllKeys()) {
		return true, nil
	}
	if !hasAny(s.words, read[1:]) {
		return false, nil
	}
	for ; s.resolved < len(s.writes); s.resolved++ {
		keys, err := s.keysOf(ctx, s.writes[s.resolved])
		if err != nil {
			return false, err
		}
		for _, key := range keys {
			s.keys[key] = true
		}
	}
	keys, err := s.keysOf(ctx, read)
	return hasAny(s.keys, keys), err
}

// keysOf returns all arguments if the cluster does not tell.
func (s *Section) keysOf(ctx context.Context, words command) (keys []string, err error) {
	answer, err := s.lock.session.cluster.call(ctx, append(command{"COMMAND", "GETKEYS"}, words...))
	if errorOf(answer.reply) != nil && !isError(answer.reply, "ERR The command has no key") {
		return words[1:], nil
	}
	for _, key := range list(answer.reply) {
		keys = append(keys, text(key))
	}
	return keys, err
}

func (s *Section) commit(ctx context.Context) error {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	lock := s.lock
	if len(s.writes) == 0 {
		return lock.Release()
	}
	isFreed := false
	defer func() {
		cleanup, cancel := context.WithTimeout(lock.session.ctx, lock.session.cluster.patience)
		defer cancel()
		lock.giveUp(cleanup, !isFreed)
	}()
	if _, loss := lock.beginRelease(""); loss != "" {
		return lock.lost(loss)
	}
	commands := []command{{"MULTI"}}
	for _, write := range s.writes {
		commands = append(commands, lock.guard(write))
	}
	release := command{"LOCK.RELEASE", lock.terms.names[0], decimal(lock.token)}
	reply, err := lock.session.client.lanes.call(ctx, append(commands, release, command{"EXEC"})...)
	if err == nil {
		err = errorOf(reply)
	}
	if err != nil {
		return err
	}
	replies := list(reply)
	if len(replies) != len(s.writes)+1 {
		return fail(ErrUnknown, nil, "%d writes have %d replies", len(s.writes), len(replies))
	}
	released := replies[len(s.writes)]
	if isFreed = errorOf(released) == nil; isError(released, "FENCED") {
		isFreed = true
		return lock.lost(lock.noteRevocation())
	}
	for index, write := range s.writes {
		if err := errorOf(replies[index]); err != nil {
			return fail(ErrPartial, err, "write %d, %q, has failed: %v", index+1, write[0], err)
		}
	}
	return nil
}

func hasAny(set map[string]bool, words []string) bool {
	for _, word := range words {
		if set[word] {
			return true
		}
	}
	return false
}
