package main

import (
	"bufio"
	"log"
	"net"
	"strconv"
)

// throughSockets sends the commands of a section from a socket for each task, and renews and
// repeats nothing. Its cost is the floor for the library's.
func throughSockets(address string) way {
	session, tasks := "", 0
	return func(lock, counter string) func() {
		connection := must(net.Dial("tcp", address))
		s := &socket{connection: connection, input: bufio.NewReader(connection)}
		if session == "" {
			session = s.add("SESSION.OPEN", "3600000").exchange()
		}
		tasks++
		prefix, sections := session+"."+strconv.Itoa(tasks)+".", 0
		return func() {
			sections++
			owner := prefix + strconv.Itoa(sections)
			token := s.add("LOCK.ACQUIRE", lock, owner, "SESSION", session, "BLOCK", "0").exchange()
			value := must(strconv.Atoi(s.add("LOCK.GUARD", lock, token, "GET", counter).exchange()))
			s.add("MULTI").add("LOCK.GUARD", lock, token, "SET", counter, strconv.Itoa(value+1))
			s.add("LOCK.RELEASE", lock, token).add("EXEC").exchange()
		}
	}
}

type socket struct {
	connection net.Conn
	input      *bufio.Reader
	output     []byte
	commands   int
}

func (s *socket) add(command ...string) *socket {
	s.commands++
	s.addLength('*', len(command))
	for _, argument := range command {
		s.addLength('$', len(argument))
		s.output = append(append(s.output, argument...), "\r\n"...)
	}
	return s
}

func (s *socket) addLength(kind byte, length int) {
	s.output = append(strconv.AppendInt(append(s.output, kind), int64(length), 10), "\r\n"...)
}

// exchange sends the added commands in one write, and returns the last reply.
func (s *socket) exchange() (reply string) {
	must(s.connection.Write(s.output))
	for s.output = s.output[:0]; s.commands > 0; s.commands-- {
		reply = s.read()
	}
	return reply
}

// read returns "0" for nil, and the last element of an array. No value has a line end.
func (s *socket) read() string {
	line := must(s.input.ReadSlice('\n'))
	kind, reply := line[0], string(line[1:len(line)-2])
	switch {
	case kind == '-':
		log.Fatal(reply)
	case reply == "-1":
		return "0"
	case kind == '$':
		line = must(s.input.ReadSlice('\n'))
		return string(line[:len(line)-2])
	case kind == '*':
		for count := must(strconv.Atoi(reply)); count > 0; count-- {
			reply = s.read()
		}
	}
	return reply
}
