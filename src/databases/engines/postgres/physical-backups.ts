import { posix } from 'node:path'
import { factsOf, type ScriptRunner } from '../service-script.ts'
import { COPIED_SERVER } from '../../../backups/contract/service-backups.ts'
import type { PhysicalBackups } from '../engine.ts'
import { script } from '../script.ts'
import { CONNECTION, passwordsOf } from './dump.ts'
import type { WriteChunk } from '../../../base/binary/bytes.ts'

const RECORD = /lsn: ([\dA-F]+)\/([\dA-F]+),.* desc: (?:COMMIT|ABORT|PREPARE).*?(\d+-\d+-\d+ [\d:]+\.\d+)/

/** See ADR 42. */
export const POSTGRES_BACKUPS: PhysicalBackups = {
  format: 'postgres-copy',
  title: 'PostgreSQL (pg_basebackup)',
  copy: script('postgres/scripts/copy.sh'),

  async describe(run, facts, signal) {
    const line = `${CONNECTION}sql -c "SELECT 'lsn=' || pg_current_wal_lsn() - '0/0'"`
    const { lsn } = await factsOf(run, { title: 'The query of the server', line, signal })
    const { data = '', pgdata = '', major_version: major } = facts
    const path = data === '' ? '' : posix.relative(data, pgdata)
    return COPIED_SERVER.parse({ ...facts, major_version: Number(major), lsn: Number(lsn), path })
  },

  async recover(temporary, source, isApart) {
    const { task, isOtherService, signal } = source
    const { server } = task
    if (!server)
      throw new Error(`Snapshot ${task.id} has lost the tags that describe its server. Restore it with restic`)
    const env = {
      P2P_IS_OTHER_SERVICE: isOtherService ? '1' : '',
      P2P_BACKUP_IS_APART: isApart ? '1' : '',
      P2P_BACKUP_PATH: server.path,
      P2P_BACKUP_PLATFORM: server.platform,
      P2P_BACKUP_SUPERUSER: server.superuser,
      P2P_BACKUP_SYSTEM: server.system_id,
      P2P_BACKUP_VERSION: String(server.major_version),
    }
    const run: ScriptRunner = (step) => temporary.run({ ...step, env })
    const file = (name: string): string => script(`postgres/scripts/${name}`)
    const log = await source.openLog()
    let passwords = ''
    if (isOtherService) {
      await temporary.start(true, signal)
      passwords = await passwordsOf(run, signal)
      await temporary.stop()
    }
    await run({ title: 'Unpacking the backup', line: file('recover-unpack.sh'), input: source.read(), signal })
    if (log) {
      const title = 'Unpacking the log'
      const target = recoveryTarget(log.target)
      await run({ title, line: file('recover-log.sh'), input: log.segments, output: target.read, signal })
      await run({
        title,
        line: `${file('offline.sh')}cat >>postgresql.auto.conf`,
        input: [Buffer.from(target.settings())],
        signal,
      })
    }
    await temporary.start(true, signal, { skipsHealthCheck: true })
    const input = [Buffer.from(file('unlogged-session.sql') + passwords + file('recover-superuser.sql'))]
    await temporary.whileRunning(run({ title: 'The recovery', line: file('recover-finish.sh'), input, signal }))
  },
}

/**
 * With a time as its target, PostgreSQL replays everything before the first later commit, and DROP DATABASE deletes its files before it commits.
 * So recovery stops at a position: after the backup's own segments and the last commit before the time. If that is unknown, it gets the time, and
 * fails unless it reaches it. `read` takes the output of recover-log.sh.
 */
function recoveryTarget(isoTime: string): { read: WriteChunk; settings(): string } {
  // As pg_waldump formats times, so that they can be compared as text.
  const [seconds = '', fraction = ''] = isoTime.replace('T', ' ').replace('Z', '').split('.')
  const time = `${seconds}.${fraction.padEnd(6, '0').slice(0, 6)}`
  const hex = (digits = ''): bigint => BigInt(`0x${digits}`)
  let rest = ''
  let end = 0n
  let timeline = 'current'
  let firstLater: bigint | undefined
  const readLine = (line: string): void => {
    const [, file, segment, size] = /^segment \w{8}(\w{8})(\w{8}) +(\d+)/.exec(line) ?? []
    if (size !== undefined) end = (hex(file) << 32n) + (hex(segment) + 1n) * BigInt(size)
    timeline = /^timeline (\d+)$/.exec(line)?.[1] ?? timeline
    const [, high, low, ended] = RECORD.exec(line) ?? []
    if (ended === undefined) return
    const position = (hex(high) << 32n) + hex(low)
    if (ended > time) firstLater = position
    else if (position >= end) end = position + 1n
  }
  return {
    async read(chunk) {
      const lines = (rest + Buffer.from(chunk).toString('latin1')).split('\n')
      rest = lines.pop() ?? ''
      for (const line of lines) if (firstLater === undefined) readLine(line)
    },
    settings() {
      const lsn = `${(end >> 32n).toString(16)}/${(end & 0xffffffffn).toString(16)}`
      // The server reads the time before it knows any abbreviation of a time zone.
      const stop =
        firstLater !== undefined && firstLater >= end
          ? [`_lsn = '${lsn}'`, '_inclusive = off']
          : [`_time = '${time}+00'`, '_inclusive = on']
      const cleared = ['', '_lsn', '_name', '_xid', '_time'].map((name) => `${name} = ''`)
      const lines = [...cleared, ...stop, '_action = promote', `_timeline = '${timeline}'`].map(
        (text) => `recovery_target${text}\n`,
      )
      return `${lines.join('')}restore_command = 'false'\nrecovery_end_command = ''\n`
    },
  }
}
