/*
 * A container's process 1 inherits the children of a killed process, and PostgreSQL takes the violent end of any child for a crash of its own.
 */

/**
 * Set this variable for a command that must leave no orphans when it is killed. Each parent then outlives its children, so a script without
 * `set -e` may begin its next command.
 */
export const CHILDREN_FIRST = 'P2P_KILL_CHILDREN_FIRST'

/**
 * A process is killed only while it is stopped and has no children, not even dead ones. A parent first gets time to exit by itself. One that
 * keeps starting others is then interrupted as often as possible, to catch it between two.
 */
const END = `end() (
  tries=0
  while kill -s STOP "$1"; do
    children=; read -r children <"/proc/$1/task/$1/children"
    tries=$((tries + 1))
    [ -n "$children" ] && [ $tries -le 2000 ] || break
    for child in $children; do end "$child"; done
    kill -s CONT "$1"
    [ $tries -gt 5 ] || sleep 0.2
  done
  kill -s KILL "$1"
)`

/** Returns a shell script that signals a command. @param family its process, and then the descendants of that */
export function signalScript(name: NodeJS.Signals, family: readonly string[]): string {
  const all = `kill -s ${name.slice(3)} ${family.join(' ')}`
  if (name !== 'SIGKILL') return all
  return `exec 2>/dev/null
${END}
if grep -q ${CHILDREN_FIRST}= /proc/${family[0]}/environ; then end ${family[0]}; else ${all}; fi`
}
