/* What the round trip needs to know about a database, and the pieces that all databases share. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'

export type Variables = Record<string, string>

/** `fallback` is a container that the database's own tools cannot sign in to or cannot back up in full. */
export type Form = 'program' | 'container' | 'fallback'

/** Returns one of the choices, as the seed decides. */
export type Pick = <T>(...choices: [T, ...T[]]) => T

/** How a client reaches one server. */
export interface Access {
  port: number
  passwords: { root: string; app: string }
}

/** A stand-in for an official image, whose programs are in this machine's folders. Its entrypoint also starts the server as a program. */
export interface Image {
  name: string
  /** Folders that appear under their key in {@link SERVERS}. */
  folders: Variables
  env: Variables
  /** A directory with the clients of another database, which a program also has in its PATH. */
  rivals?: string
  port: number
  /** What it declares with VOLUME. */
  volumes: string[]
  /** Where its documentation says to mount a volume. */
  dataPath: string
  entrypoint: string
  command: string[]
  stopSignal?: string
}

/** One way to run a database. Production and staging share it, and differ in their {@link Access}. */
export interface Variant {
  /** Of `p2p backups set`. */
  flags: string[]
  /** What that command must say. */
  method: RegExp
  /** Why a restore into a service with other passwords must be refused. */
  refusal?: RegExp | undefined
  /** A container may also get its `secrets` as files, through variables that end in `_FILE`. `files` are its init scripts. */
  setup(access: Access): { env: Variables; secrets?: Variables; files?: Variables; command?: string[] }
  /** Rejects until the server has been set up. */
  ping(access: Access): Promise<unknown>
  fill(access: Access): Promise<unknown>
  /** Appends the next number to two lists, in one transaction where there is such a thing. */
  write(access: Access): Promise<unknown>
  /** Returns the length and the last number of each list. It signs in as the application. */
  lists(access: Access): Promise<string>
  /** Describes everything else. Each line begins with its kind, such as `table` or `setting`. */
  describe(access: Access): Promise<string[]>
  /** False if the server accepts any password. */
  hasPassword: boolean
  isTransactional: boolean
}

export interface Database {
  image: Image
  vary: (form: Form, pick: Pick) => Variant
  forms: Form[]
}

/** Every user and every sandbox can read this directory, wherever the checkout is. It is replaced within the engine's mount namespace. */
export const SERVERS = '/usr/src'
export const INIT_SCRIPTS = '/docker-entrypoint-initdb.d'
export const PYTHON = '/usr/bin/python3'

/** Begins an entrypoint. A program has its init scripts in its own folder. */
export const ENTRYPOINT = `#!/bin/sh -e
from_files() { for name; do eval "file=\\$\${name}_FILE"; [ -z "$file" ] || export "$name=$(cat "$file")"; done; }
as_owner='/usr/bin/setpriv --reuid 999 --regid 999 --clear-groups'
own() { mkdir -p "$@"; chown -R 999:999 "$@"; }
init_scripts() {
  for file in "\${INIT_SCRIPTS:-${INIT_SCRIPTS}}"/*; do
    case $file in *.sh) . "$file";; *.sql) "$@" <"$file";; esac
  done
}
`

/** Runs a client on this machine. @returns its output */
export async function client([command = '', ...args]: string[], env: Variables, input = ''): Promise<string> {
  const options = { env: { PATH: '/usr/bin', LANG: 'C.UTF-8', ...env }, maxBuffer: 2 ** 27 }
  const running = promisify(execFile)(command, args, options)
  running.child.stdin?.on('error', () => {}).end(input)
  const { stdout } = await running.catch(({ stdout, stderr }: Variables) =>
    Promise.reject(new Error(`${command}: ${stderr || stdout}`)),
  )
  return stdout.trim()
}

/** Creates the tables of Django's own applications, with their rows and a user. `settings` is one entry of its DATABASES. */
export const DJANGO = `
import django
from django.conf import settings as all_settings
from django.core.management import call_command
apps = ['django.contrib.' + name for name in 'admin auth contenttypes flatpages redirects sessions sites'.split()]
all_settings.configure(DATABASES={'default': settings}, INSTALLED_APPS=apps, SECRET_KEY='key', SITE_ID=1)
django.setup()
call_command('migrate', verbosity=0, skip_checks=True)
django.contrib.auth.get_user_model().objects.create(username='zoë', first_name="\\\\. '\\t\\r\\n")
django.db.connection.close()
`

export function migrate(engine: string, name: string, { port, passwords }: Access): Promise<string> {
  const settings = { ENGINE: `django.db.backends.${engine}`, NAME: name, USER: 'app', PASSWORD: passwords.app }
  const json = JSON.stringify({ ...settings, HOST: '127.0.0.1', PORT: port })
  return client([PYTHON, '-c', `import json, sys\nsettings = json.load(sys.stdin)${DJANGO}`], {}, json)
}

/** Turns a schema's statements into lines of a description. */
export function statements(kind: string, sql: string): string[] {
  return sql
    .replaceAll(/^(?:--|\\(?:un)?restrict).*/gm, '')
    .split(/;$/m)
    .map((statement) => `${kind} ${statement.trim().replaceAll(/\s+/g, ' ')}`)
}
