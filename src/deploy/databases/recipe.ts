import type { DatabaseForm, DatabaseVersion } from '../../base/databases.ts'

/*
 * A database's service carries a shell library, its *tools*, in the file that $P2P_DATABASE_TOOLS names. The files `admin`, `user` and
 * `password` beside it hold the secrets, and the node rewrites them without a restart. The library defines these functions:
 *
 *   start     starts the server, with the settings as arguments, unless the image does that
 *   check     the health check: signs in as the app, and first calls `apply` if the accounts differ from the secrets
 *   apply     makes the secrets the only credentials that apps can use
 *   add       also accepts $P2P_NEW_USER and $P2P_NEW_PASSWORD
 *   facts     prints NAME=VALUE lines
 *   as_app, as_admin   run a command with an account's credentials
 *
 * A deployed service keeps its library, so later releases must keep calling it in this way.
 */

export interface DatabaseSettings extends DatabaseVersion {
  form: DatabaseForm
  /** The database within the server. */
  name: string
  /** Set if the file names the admin's password, as it does for existing data. The database and its owner are then left as they are. */
  isAdopted: boolean
  /** Set if it runs another image than the official one. */
  hasOwnImage: boolean
}

export type SettingValue = string | number | boolean

/** How one family of servers is run. */
export interface Recipe {
  portName: string
  stopSignal: 'SIGINT' | 'SIGTERM'
  /** The variables of the official image that name the password of existing data, and the database. The first one that is set counts. */
  passwordVariables: readonly string[]
  nameVariables: readonly string[]
  /** Settings that the service needs to keep. */
  reserved: RegExp
  /** Returns the variables that tell the image and the backups how to sign in. */
  variables(database: DatabaseSettings): Record<string, string>
  /** @param memoryMb 0 if the service reserves none */
  defaults(memoryMb: number): Record<string, SettingValue>
  arguments(name: string, value: SettingValue): string[]
  /** Set if the image's entry point starts the server with the arguments. Otherwise `start` does. */
  imageCommand?(database: DatabaseSettings): string
  tools(database: DatabaseSettings): string
  /** Opens the client, with the user's arguments. */
  shell: string
  /** Replaces the database with the dump on standard input. Unless $1 is `replace`, the database must have no tables. */
  import?: string
}

export const TOOLS_VARIABLE = 'P2P_DATABASE_TOOLS'

/** Returns the command that runs a script with a service's tools. */
export function withTools(script: string, args: readonly string[] = []): [string, ...string[]] {
  return ['sh', '-c', `. "$${TOOLS_VARIABLE}"; ${script}`, 'sh', ...args]
}

/** Begins every library. */
export function toolsHeader({ kind, version, name, isAdopted }: DatabaseSettings): string {
  return String.raw`kind=${kind} major=${Number.parseInt(version, 10)} database=${name} is_adopted=${isAdopted ? 1 : ''}
files=$(dirname "$${TOOLS_VARIABLE}") port=$P2P_DATABASE_PORT
fail() { echo "ERROR: $*" >&2; exit 1; }
not_ready() { echo "$1" >&2; sleep 0.5; exit 1; }
require_new() {
  found=$(ls -A "$(dirname "$1")" 2>/dev/null | grep -vxF -e lost+found -e "$(basename "$1")" -e "$(basename "$1").new" | head -n 1)
  [ -z "$found" ] || fail "$1 holds no database, but $found is beside it. A new, empty database was not created. $2"
}`
}

/** Shell functions for an import. A failed stage of a pipeline says so on descriptor 3, because `sh` reports only the last one. */
export const IMPORT_HEADER = String.raw`stage() { "$@" || echo failed >&3; }
unpack() {
  magic=$(dd bs=1 count=5 2>/dev/null | od -An -vto1 | tr -d '\n' | tr -s ' ' '\\')
  { printf "$magic"; cat; } | case $magic in
    '') fail 'the dump is empty';;
    '\037\213'*) stage gzip -dc | unpack;;
    '\377\376'*) fail 'the dump is in UTF-16, as PowerShell writes redirected output. Let the dump program write the file itself';;
    *) to_sql;;
  esac
}
staged=$database'_import' previous=$database'_before_'$(date -u +%Y%m%d%H%M%S)`
