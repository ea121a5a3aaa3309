# shellcheck shell=bash disable=SC2154 # work is set by the caller
# Interactive shells on pseudo-terminals, for scripts/stages/readme-check. Programs behave there as
# they do for a person: redis-cli formats its replies, apt asks, and Ctrl-C stops a cluster.

readonly COMMAND_SECONDS_MAX=3600
declare -A keyboards

open_terminal() { # name, command that runs its arguments as the user...
    local keyboard
    rm --force "$work/$1".{keys,screen}
    mkfifo "$work/$1.keys"
    exec {keyboard}<>"$work/$1.keys"
    keyboards[$1]=$keyboard
    "${@:2}" env --default-signal TERM=dumb SHELL=/bin/bash \
        script --quiet --echo=never --command='bash --norc --noediting' /dev/null \
        <"$work/$1.keys" &>>"$work/$1.screen" &
    # shellcheck disable=SC2016 # the prompt expands it
    type_line "$1" 'PS1="\n[status \$?]\n"'
    await_prompt "$1"
}

press() { printf '%b' "$2" >&"${keyboards[$1]}"; } # terminal, keys

type_line() { # terminal, line
    : >"$work/$1.screen"
    printf '%s\n' "$2" >&"${keyboards[$1]}"
}

has_prompt() { grep --quiet --text '^\[status [0-9]*\]' "$work/$1.screen"; } # terminal

# Waits until the last line has ended, and fails if it has failed. Answers apt's question with yes.
await_prompt() { # terminal
    local deadline=$((SECONDS + COMMAND_SECONDS_MAX))
    until has_prompt "$1"; do
        if ((SECONDS > deadline)); then press "$1" '\003' && return 1; fi
        if [[ $(tail --bytes=6 "$work/$1.screen") == '[Y/n] ' ]]; then
            echo y >>"$work/$1.screen"
            press "$1" 'y\n'
        fi
        sleep 0.1
    done
    grep --quiet --text '^\[status 0\]' "$work/$1.screen"
}

# Prints what remains visible of the output of the last line.
screen() { # terminal
    sed --regexp-extended 's/\r$//; s/.*(\r|\x1b\[2K)//; s/\x1b\[[0-9;?]*[a-zA-Z]//g
        /^\[status [0-9]+\]$/d' "$work/$1.screen"
}
