package warlock

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// The errors of this package. Test for them with errors.Is. A call that a cancelled context has
// ended matches context.Canceled, and neither ErrBusy nor ErrUnavailable. After the deadline of a
// context, the error matches context.DeadlineExceeded as well as one of these.
var (
	// ErrBusy means that the wait for a lock has ended without it. See BusyError.
	ErrBusy = errors.New("warlock: the lock is busy")
	// ErrNested means that the context of a request comes from a hold of the same lock, so the wait
	// could never succeed. If the wait has a limit, the error also matches ErrBusy.
	ErrNested = errors.New("warlock: the caller would wait for its own lock")
	// ErrLost means that a lock or a session has ended. Stop the work that it protects.
	ErrLost = errors.New("warlock: lost")
	// ErrUnavailable means that no node has served in time. The command was not executed.
	ErrUnavailable = errors.New("warlock: no node serves")
	// ErrUnknown means that the command may have been executed. The command cannot take effect after
	// the next guarded command of this client, so a guarded read tells what it did.
	ErrUnknown = errors.New("warlock: the command may have been executed")
	// ErrRejected means that TLS or the login fails, or that the server is too old or not of
	// this cluster.
	ErrRejected = errors.New("warlock: cannot use the node")
	// ErrDenied means that the login is wrong, or that the user lacks a right.
	ErrDenied = errors.New("warlock: denied")
	// ErrAborted means that a write of a section has failed, and that nothing was written.
	ErrAborted = errors.New("warlock: the section has written nothing")
	// ErrPartial means that a write of a section has failed, and that the others stay. Only the
	// backend redis cannot undo them.
	ErrPartial = errors.New("warlock: the section was committed in part")
	// ErrInvalid means that an argument is wrong. Nothing was sent.
	ErrInvalid = errors.New("warlock: invalid argument")
	// ErrClosed means that the client is closed.
	ErrClosed = errors.New("warlock: the client is closed")
)

// ServerError is an error reply of the cluster. The text begins with a code, such as WRONGTYPE.
type ServerError string

func (e ServerError) Error() string { return "warlock: " + string(e) }

// Code is the first word of the reply.
func (e ServerError) Code() string {
	code, _, _ := strings.Cut(string(e), " ")
	return code
}

// Is makes the refusal of a login or a right match ErrDenied.
func (e ServerError) Is(target error) bool { return target == ErrDenied && isDenial(e) }

// BusyError tells who has a lock that was not granted, and matches ErrBusy.
type BusyError struct {
	// Name is the lock that Owner holds.
	Name string
	// Owner is the oldest holder, or empty if the lock has none by now or the cluster is silent.
	Owner string
	// HeldFor is the time since that holder's grant.
	HeldFor time.Duration
	cause   error
}

func (e *BusyError) Error() string {
	if e.Owner == "" {
		return fmt.Sprintf("warlock: lock %q was not free in time", e.Name)
	}
	return fmt.Sprintf("warlock: lock %q is busy: %q has held it for %v", e.Name, e.Owner, e.HeldFor)
}

// Is matches ErrBusy.
func (e *BusyError) Is(target error) bool { return target == ErrBusy }

// Unwrap returns the error of the context, if its deadline has ended the wait.
func (e *BusyError) Unwrap() error { return e.cause }

// failure matches both its kind and its cause.
type failure struct {
	kind, cause error
	detail      string
}

func (f *failure) Error() string        { return f.kind.Error() + ": " + f.detail }
func (f *failure) Is(target error) bool { return target == f.kind }
func (f *failure) Unwrap() error        { return f.cause }

func fail(kind, cause error, format string, values ...any) error {
	return &failure{kind, cause, fmt.Sprintf(format, values...)}
}

func invalid(format string, values ...any) error { return fail(ErrInvalid, nil, format, values...) }

func rejected(cause error, format string, values ...any) error {
	return fail(ErrRejected, cause, format, values...)
}

// detail returns the message of an error for use inside another one.
func detail(err error) string { return strings.TrimPrefix(err.Error(), "warlock: ") }

// errorOf returns a reply if it is an error, and nil otherwise.
func errorOf(reply any) error {
	err, _ := reply.(error)
	return err
}

func firstError(replies []any) error {
	for _, reply := range replies {
		if err := errorOf(reply); err != nil {
			return err
		}
	}
	return nil
}

// hasCode tells whether a reply is an error with one of these codes.
func hasCode(reply any, codes ...string) bool {
	err, isError := reply.(ServerError)
	return isError && contains(codes, err.Code())
}

func isDenial(reply any) bool { return hasCode(reply, "NOAUTH", "WRONGPASS", "NOPERM", "DENIED") }
