# shellcheck shell=bash disable=SC2154 # it shares variables with scripts/stages/readme-check
# Runs the commands of the README: in two terminals of a Debian tree, or on three machines.

# shellcheck source=scripts/lib/terminals.bash
source scripts/lib/terminals.bash
# shellcheck source=scripts/lib/machines.bash
source scripts/lib/machines.bash

fail() { echo "FAILED as $user: $*" | tee --append "$work/failures"; }

cluster_serves() {
    # shellcheck disable=SC2016 # the inner shell expands these
    in_started_tree bash -ec 'for port in 7001 7002 7003; do
        exec <>"/dev/tcp/127.0.0.1/$port"
        echo EXISTS key >&0
        read -rt 5
        [[ $REPLY == :0* ]]
    done' 2>/dev/null
}

# A development cluster runs in the first terminal until the next one starts.
start_cluster() { # line
    local deadline=$((SECONDS + COMMAND_SECONDS_MAX))
    stop_cluster
    cluster=$1
    type_line first "$1"
    until cluster_serves; do
        if has_prompt first || ((SECONDS > deadline)); then fail "$1 does not serve" && break; fi
        sleep 1
    done
    screen first | tail --lines=30
}

stop_cluster() {
    if [[ -z $cluster ]]; then return; fi
    press first '\003'
    await_prompt first || { screen first | tail && fail "$cluster does not end well on Ctrl-C"; }
    cluster=
}

run_line() { # line
    type_line second "$1"
    if ! await_prompt second; then screen second && fail "$1" && return; fi
    screen second | tail --lines=40
}

type_step() { # line
    printf '\n[%d s] %s$ %s\n' "$SECONDS" "$user" "$1"
    case $user:$1 in
        *:scripts/dev* | *:"warlockd dev"*) start_cluster "$1" ;;
        user:*"sudo "*) echo "(only for root)" ;;
        root:sudo*"# on the "*) echo "(later, on three machines)" && machine_lines+=("$1") ;;
        user:scripts/package*)
            # The README asks for it here. For root, the script installs it.
            in_started_tree sh -c 'apt-get update && DEBIAN_FRONTEND=noninteractive apt-get \
                install --yes --no-install-recommends dpkg-dev' >/dev/null </dev/null
            run_line "$1"
            ;;
        *) run_line "$1" ;;
    esac
}

# Boots three copies of the tree, which has the package by now. Runs in `isolated`.
form_cluster() { # tree, lines with the comment "on the first" or "on the others"...
    local machine line token=
    prepare_machines
    for machine in 1 2 3; do copy_machine "$machine" "$1" && power_on "$machine"; done
    for machine in 1 2 3; do await_boot "$machine"; done
    for line in "${@:2}"; do
        line=${line#sudo }
        case $line in
            *"# on the first"*) enter 1 "$line" | tee --append /run/printed ;;
            *"# on the others"*)
                token=$(grep --only-matching --perl-regexp 'warlock-admin join \K\S+' /run/printed)
                for machine in 2 3; do enter "$machine" "${line/TOKEN/$token}"; done
                ;;
            *) echo "readme-check: no machine is meant for: $line" && return 1 ;;
        esac
    done
    for machine in 1 2 3; do
        retry prints 'healthy, survives 1 *' "$machine" warlock-admin status
    done
}
