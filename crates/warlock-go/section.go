package warlock

import (
	"context"
	"errors"
	"fmt"
	"sync"
)

// Section collects the writes under a lock, which are committed together with the release.
type Section struct {
	lock *Lock

	mutex   sync.Mutex
	writes  []command
	reads   []command // Under a semaphore of several permits, the commit is checked against them.
	refusal error     // The error of a refused write, which forbids the commit.
	// The keys of the first writes, which are requested from the cluster only before a read.
	keys          map[string]bool
	resolved      int
	writesAllKeys bool
}

// WithSection is WithLock for work that reads and writes keys of the cluster. If work returns nil,
// its writes are committed with the release: exactly once, in one step, and only if the lock is
// still held. Under a shared lock, a section cannot write. Under a semaphore of several permits, it
// cannot write a key that it has read.
//
// After ErrUnknown, all writes were executed or none. After ErrPartial, one has failed and the
// others stay. After any other error, nothing was written.
func (c *Client) WithSection(
	ctx context.Context, name string, work func(context.Context, *Section) error,
	options ...LockOption,
) error {
	lock, err := c.acquireForSection(ctx, c.lockOptions(name, options))
	if err != nil {
		return err
	}
	return lock.runSection(ctx, work)
}

func (c *Client) acquireForSection(ctx context.Context, options lockOptions) (*Lock, error) {
	if options.isReentrant {
		return nil, invalid("a section cannot be Reentrant, because its commit frees the lock")
	}
	return c.acquire(ctx, options)
}

func (l *Lock) runSection(ctx context.Context, work func(context.Context, *Section) error) error {
	s := &Section{lock: l}
	if err := l.run(ctx, func(ctx context.Context, _ *Lock) error {
		if err := work(ctx, s); err != nil {
			return err
		}
		s.mutex.Lock()
		defer s.mutex.Unlock()
		return s.refusal
	}); err != nil {
		return err
	}
	return s.commit(ctx)
}

// Token is the fencing token of the section's lock.
func (s *Section) Token() int64 { return s.lock.token }

// Read executes a command that changes nothing, at once. Read refuses a key with a collected write,
// which it would not see.
func (s *Section) Read(ctx context.Context, name string, arguments ...any) (Reply, error) {
	read, err := commandOf(name, arguments)
	if err != nil {
		return Reply{}, err
	}
	if !s.lock.session.client.isRead(read) {
		return Reply{}, invalid("%q may change data: pass it to Write", name)
	}
	if err := s.admitRead(ctx, read); err != nil {
		return Reply{}, err
	}
	return s.lock.do(ctx, read)
}

// Write collects a command for the commit. If it fails, the section writes nothing.
func (s *Section) Write(name string, arguments ...any) error {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	write, err := commandOf(name, arguments)
	if err == nil && s.lock.options.isShared {
		err = invalid("a section under a shared lock cannot write: take the lock without Shared")
	} else if err == nil {
		err = s.lock.Err()
	}
	if err != nil {
		s.refusal = err
		return err
	}
	s.writes = append(s.writes, write)
	return nil
}

func (s *Section) admitRead(ctx context.Context, read command) error {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if len(s.writes) > 0 {
		if overlaps, err := s.overlapsWrites(ctx, read); err != nil {
			return err
		} else if overlaps {
			return invalid("%q would not see a collected write: read before you write", read[0])
		}
	}
	if permits := s.lock.options.permits; permits != nil && *permits > 1 {
		s.reads = append(s.reads, read)
	}
	return nil
}

// overlapsWrites requests the keys of the read and of the new writes. Nil stands for all keys.
func (s *Section) overlapsWrites(ctx context.Context, read command) (bool, error) {
	commands := []command{read.inside("LOCK.GETKEYS")}
	for _, write := range s.writes[s.resolved:] {
		commands = append(commands, write.inside("LOCK.GETKEYS"))
	}
	response, err := s.lock.session.cluster.send(ctx, commands...)
	if err == nil {
		err = firstError(response.replies)
	}
	if err != nil {
		return false, err
	}
	if s.resolved = len(s.writes); s.keys == nil {
		s.keys = map[string]bool{}
	}
	for _, keys := range response.replies[1:] {
		s.writesAllKeys = s.writesAllKeys || keys == nil
		for _, key := range list(keys) {
			s.keys[text(key)] = true
		}
	}
	for _, key := range list(response.replies[0]) {
		if s.keys[text(key)] {
			return true, nil
		}
	}
	return s.writesAllKeys || response.replies[0] == nil, nil
}

func (s *Section) commit(ctx context.Context) (err error) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	lock, session := s.lock, s.lock.session
	if len(s.writes) == 0 && lock.options.period == 0 {
		return lock.Release()
	}
	defer func() {
		if errors.Is(err, ErrLost) {
			lock.reportEnd(err)
		} else {
			lock.reportEnd(nil)
		}
	}()
	if _, why := lock.beginRelease(loss{}); why.reason != "" {
		lock.free(session.client.answerTimeout)
		return lock.lost(why)
	}
	outcome, err := session.call(ctx, s.commitCommand)
	if err != nil {
		lock.free(session.client.answerTimeout)
		return err
	}
	defer lock.retire()
	index := integer(element(outcome, 1))
	switch status := text(element(outcome, 0)); status {
	case "COMMITTED":
		return nil
	case "ABORTED":
		return s.failure(ErrAborted, index, element(outcome, 2))
	case "PARTIAL":
		return s.failure(ErrPartial, index, element(element(outcome, 2), int(index)-1))
	case "FENCED":
		session.awaitRenewal(ctx, session.requestRenewal(), session.client.answerTimeout)
		return lock.lost(lock.noteFenced())
	default:
		lock.free(session.client.answerTimeout)
		return fail(ErrUnknown, nil, "the commit has the unknown status %q", status)
	}
}

func (s *Section) commitCommand(serial, lowest string) command {
	lock := s.lock
	result := append(make(command, 0, 16), "LOCK.COMMIT", lock.session.id, serial, lowest)
	result = append(result, lock.name(), decimal(lock.token))
	for _, write := range s.writes {
		result = append(append(result, "WRITE", decimal(int64(len(write)))), write...)
	}
	for _, read := range s.reads {
		result = append(append(result, "READ", decimal(int64(len(read)))), read...)
	}
	return result
}

// failure names the write with this index, which counts from 1.
func (s *Section) failure(kind error, index int64, reply any) error {
	subject := "the commit"
	if 1 <= index && index <= int64(len(s.writes)) {
		subject = fmt.Sprintf("write %d, %q,", index, s.writes[index-1][0])
	}
	cause, _ := reply.(ServerError)
	return fail(kind, cause, "%s has failed: %s", subject, string(cause))
}
