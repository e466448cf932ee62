/* A plain PostgreSQL primary with one standby, and a node's part in its continuous backup, without a cluster. */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync } from 'node:fs'
import { join } from 'node:path'
import type { LogCursor, TaskResult } from '../../../src/backups/contract/backup-task.ts'
import { Repository } from '../../../src/backups/agent/repository.ts'
import { runScript, type ScriptRunner } from '../../../src/databases/engines/service-script.ts'
import type { TemporaryServer } from '../../../src/databases/engines/temporary-server.ts'
import type { CopiedServer } from '../../../src/backups/contract/service-backups.ts'
import type { RecoveryInput } from '../../../src/databases/engines/engine.ts'
import { POSTGRES_BACKUPS } from '../../../src/databases/engines/postgres/physical-backups.ts'
import { POSTGRES_LOG } from '../../../src/databases/engines/postgres/log.ts'
import { script } from '../../../src/databases/engines/script.ts'
import { systemClock } from '../../../src/platform/index.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { useCheapKey } from './cheap-restic-key.ts'
import type { Cleanup } from './node-process.ts'

const CHAIN = '0000000a'
/** PostgreSQL refuses to run as root. */
const AS_USER = process.getuid?.() === 0 ? 'setpriv --reuid=65534 --regid=65534 --clear-groups' : ''
/** They only name the servers' sockets. */
const PORTS = { a: 5001, b: 5002, restored: 5003 }
type Server = keyof typeof PORTS

export interface PhysicalBackup {
  server: CopiedServer
  ended: string
  chunks: Uint8Array[]
}

export class PostgresPair {
  primary: Server = 'a'
  standby: Server = 'b'
  cursor: LogCursor = {}
  /** Newest first. */
  readonly copies: PhysicalBackup[] = []
  readonly #cwd: string
  readonly #prefix: string
  readonly #signal: AbortSignal
  readonly #repository: Repository
  readonly #access = { name: 'db_wal', to: '/', password: 'key', credentials: {} }

  constructor(cleanup: Cleanup, prefix: string, signal: AbortSignal) {
    this.#cwd = temporaryDirectory(cleanup)
    this.#prefix = prefix
    this.#signal = signal
    chmodSync(this.#cwd, 0o777)
    const path = join(this.#cwd, 'db_wal')
    this.#repository = new Repository(systemClock, path, { RESTIC_REPOSITORY: path, RESTIC_PASSWORD: 'key' }, signal)
    cleanup.after(() => {
      for (const name of Object.keys(PORTS)) this.shell(name as Server, `${AS_USER} pg_ctl stop -m immediate || true`)
    })
  }

  async begin(): Promise<void> {
    this.shell('a', `${AS_USER} initdb --no-sync --wal-segsize=1 -U postgres`)
    this.shell(
      'a',
      'printf "%s\\n" fsync=off wal_keep_size=32MB min_wal_size=2MB wal_retrieve_retry_interval=50 >>a/postgresql.conf',
    )
    this.start('a')
    this.clone()
    await this.#repository.list('create')
    useCheapKey(join(this.#cwd, this.#access.name), this.#access.password)
    await POSTGRES_LOG.begin(this.#runner('a'), { next: CHAIN }, this.#signal)
  }

  shell(server: Server, line: string): string {
    return execFileSync('sh', ['-ec', line], { cwd: this.#cwd, env: this.#env(server), stdio: 'pipe' })
      .toString()
      .trim()
  }

  sql(text: string, server = this.primary): string {
    return this.shell(server, `psql -XqAt -v ON_ERROR_STOP=1 <<'SQL'\n${text}\nSQL`)
  }

  start(server: Server): void {
    const upstream = `host=${this.#cwd} port=${PORTS[server === 'a' ? 'b' : 'a']} user=postgres application_name=p2p_standby`
    const follows = server === 'restored' ? '' : `-c primary_conninfo='${upstream}'`
    this.shell(
      server,
      `${AS_USER} pg_ctl start -l ${server}.log -o "-h '' -k ${this.#cwd} ${follows}" || { tail ${server}.log >&2; exit 1; }`,
    )
  }

  stop(server: Server, mode: 'fast' | 'immediate'): void {
    this.shell(server, `${AS_USER} pg_ctl stop -m ${mode}`)
  }

  /** Replaces the data of the stopped standby. */
  clone(): void {
    const { standby } = this
    const copy = `${AS_USER} pg_basebackup --no-sync --checkpoint=fast -D ${standby}`
    this.shell(this.primary, `rm -rf ${standby}; ${copy}; touch ${standby}/standby.signal`)
    this.start(standby)
  }

  catchUp(): void {
    const lsn = this.sql('SELECT pg_current_wal_flush_lsn()')
    const wait = `WHILE pg_last_wal_replay_lsn() < '${lsn}' AND coalesce(pg_last_wal_receive_lsn() < '${lsn}', true) LOOP PERFORM pg_sleep(0.02); END LOOP`
    this.sql(`SET statement_timeout = '2min'; DO $$ BEGIN ${wait}; END $$`, this.standby)
  }

  promote(): void {
    this.sql('SELECT pg_promote()', this.standby)
    ;[this.primary, this.standby] = [this.standby, this.primary]
  }

  switchOver(): void {
    this.catchUp()
    this.stop(this.primary, 'fast')
    this.promote()
    this.shell(this.standby, 'rm -rf "$PGDATA"/pg_replslot/p2p_*; touch "$PGDATA/standby.signal"')
    this.start(this.standby)
  }

  failOver(): void {
    this.catchUp()
    this.stop(this.primary, 'immediate')
    this.promote()
    this.clone()
  }

  async copy(): Promise<void> {
    const run = this.#runner(this.primary)
    const signal = this.#signal
    const facts = {
      major_version: this.shell('a', 'cat "$PGDATA/PG_VERSION"'),
      platform: this.shell('a', `${script('postgres/scripts/platform.sh')}platform`),
      system_id: this.sql('SELECT system_identifier FROM pg_control_system()'),
      superuser: 'postgres',
    }
    const server = { ...(await POSTGRES_BACKUPS.describe(run, facts, signal)), chain: CHAIN }
    const chunks: Uint8Array[] = []
    await run({ title: 'Copy', line: POSTGRES_BACKUPS.copy, output: async (chunk) => void chunks.push(chunk), signal })
    this.copies.unshift({ server, chunks, ended: new Date().toISOString() })
  }

  /** @param options.mayFollow false for a leader that does not let a new primary continue the chain */
  async store({ server = this.primary, mayFollow = true } = {}): Promise<TaskResult> {
    const { token, stored } = this.cursor
    const task = { action: 'store_log', repository: this.#access, service: 'db', chain: CHAIN, token, stored } as const
    const result = await POSTGRES_LOG.store(
      { run: this.#runner(server), repository: this.#repository, signal: this.#signal, onProgress() {} },
      { ...task, ...(mayFollow && { follows_after: this.copies[0]?.ended }) },
    )
    this.cursor = result.log ?? this.cursor
    return result
  }

  prune(): Promise<TaskResult> {
    return POSTGRES_LOG.scan(this.#repository, { [CHAIN]: this.copies.at(-1)?.server.lsn ?? 0 })
  }

  /** Returns the result of a query in the database as it was at a time. */
  async restored({ server, ended, chunks }: PhysicalBackup, until: string, query: string): Promise<string> {
    const replay = { repository: this.#access, from: ended, until }
    const task = { directory: 'db', id: '00000001', format: 'postgres-copy', server, replay } as const
    const copy: Pick<TemporaryServer, 'run' | 'start' | 'whileRunning'> = {
      run: this.#runner('restored'),
      start: async () => {
        // The archive names the owner postgres, who may be another user here.
        this.shell('restored', 'chown -R --reference=a restored')
        this.start('restored')
      },
      whileRunning: (work) => work,
    }
    const source: RecoveryInput = {
      task,
      isOtherService: false,
      async *read() {
        yield* chunks
      },
      openLog: () => POSTGRES_LOG.open(this.#repository, task, () => {}),
      signal: this.#signal,
    }
    await POSTGRES_BACKUPS.recover(copy as TemporaryServer, source, false)
    const result = this.sql(query, 'restored')
    this.stop('restored', 'immediate')
    return result
  }

  #env(server: Server): Record<string, string> {
    return {
      PATH: `${join(this.#prefix, 'bin')}:${process.env['PATH']}`,
      PGDATA: join(this.#cwd, server),
      PGHOST: this.#cwd,
      PGPORT: String(PORTS[server]),
      PGUSER: 'postgres',
    }
  }

  #runner(server: Server): ScriptRunner {
    return (step) =>
      runScript(
        async (command) => {
          const env = { ...this.#env(server), ...command.env }
          const child = spawn(command.command, command.args, { cwd: this.#cwd, env })
          command.takeOutput?.(child.stdout, child.stderr)
          command.takeInput?.(child.stdin)
          command.signal?.addEventListener('abort', () => child.stdout.destroy())
          const [code] = await once(child, 'close')
          return { code, signal: null }
        },
        { secrets: {} },
        { env: {}, ...step },
      )
  }
}
