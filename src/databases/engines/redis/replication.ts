import { messageOf } from '../../../base/errors.ts'
import { type ServerConnection, ServerRefusal, type ServerReplication, type ServerState } from '../replication.ts'

const RESERVED =
  /^((replica|slave)of|(master|primary)(auth|user)|min_(replicas|slaves)_to_write|(replica|slave)_(announce_ip|read_only|serve_stale_data)|syslog_ident|cluster_enabled|repl_diskless_load|shutdown_.*)$/
const OFF = /^(no|false)$/

/**
 * A function library is replicated and persisted together with the keys, but no command on keys sees it, not even FLUSHALL. Its comment has the
 * history, the offset, and the server's count of changes once it has been loaded.
 */
const LIBRARY = 'p2p_history'
const RECORD = /^-- (\d+) (\d+) (\d+)$/m
/** The server would refuse the first record of a history if it has no replica yet, or its memory is full. */
const WRITE_LIMITS = ['min-replicas-to-write', 'maxmemory']
/** A server at its limit hovers around it. */
const MEMORY_FULL_SHARE = 0.98
/** Longer than any switchover. */
const PAUSE_MS = 86_400_000

export const REDIS_REPLICATION: ServerReplication = {
  oldestMajor: 7,
  mayLose: 'the writes of its last few seconds',
  hasLocalAccounts: true,
  settingRules: [
    // A primary that restarts without its latest data would pass that loss on to its replicas.
    { name: /^appendonly$/, allows: ['true', (value) => !OFF.test(value)] },
    { name: /^appendfsync$/, allows: ['everysec or always', (value) => !OFF.test(value)] },
    // With 0, a primary that is cut off would never stop taking writes.
    { name: /^min_(replicas|slaves)_max_lag$/, allows: ['at least 1', (value) => Number(value) >= 1] },
    { name: RESERVED },
  ],
  async connect({ port, password, signal }): Promise<ServerConnection> {
    const { createClient } = await import('redis')
    signal.throwIfAborted()
    const socket = { host: '127.0.0.1', port, reconnectStrategy: false } as const
    const client = createClient({
      socket,
      username: 'p2p',
      password,
      RESP: 2,
      disableClientInfo: true,
      maintNotifications: 'disabled',
    })
    client.on('error', () => {})
    signal.addEventListener('abort', () => client.isOpen && client.destroy())
    await client.connect().catch(classify)
    const send = <T = string>(...words: string[]): Promise<T> => client.sendCommand<T>(words).catch(classify)
    const setting = async (name: string): Promise<string> => (await send<string[]>('CONFIG', 'GET', name))[1] ?? ''
    const lastRecord = async (): Promise<{ history: number; offset: number; changes: number }> => {
      const libraries = await send<unknown[]>('FUNCTION', 'LIST', 'LIBRARYNAME', LIBRARY, 'WITHCODE')
      const [, history = 0, offset = 0, changes = 0] = RECORD.exec(String(libraries))?.map(Number) ?? []
      return { history, offset, changes }
    }
    const inspect = async (): Promise<ServerState> => {
      const info = await send('INFO', 'replication', 'memory')
      const offset = field(info, 'master_repl_offset')
      const usedBytes = field(info, 'used_memory') - field(info, 'mem_not_counted_for_evict')
      const isFull = usedBytes >= MEMORY_FULL_SHARE * (field(info, 'maxmemory') || Infinity)
      const replicas = info.matchAll(/^slave\d+:ip=(\w+),.*state=online,offset=(\d+),lag=(\d+)/gm)
      return {
        identity: await setting('syslog-ident'),
        isPrimary: info.includes('role:master'),
        isStreaming: isStreaming(info),
        isSynchronous: (await setting('min-replicas-to-write')) !== '0',
        isAsynchronous: true,
        isMemoryFull: (isFull && info.includes('maxmemory_policy:noeviction')) || undefined,
        blocked: field(info, 'min_slaves_good_slaves') === 0 ? 'refusing' : undefined,
        offset,
        standbys: [...replicas].map(([, name = '', acknowledged, seconds]) => {
          const lagBytes = Math.max(0, offset - Number(acknowledged))
          return { name, offset: Number(acknowledged), lagBytes, lagMs: lagBytes && 1_000 * Number(seconds) }
        }),
      }
    }
    return {
      inspect,
      survey: async () => ({
        dataBytes: field(await send('INFO', 'memory'), 'used_memory_dataset'),
        unloggedTables: [],
      }),
      async finalPosition() {
        const info = await send('INFO', 'replication', 'persistence')
        if (isStreaming(info) || field(info, 'loading') === 1) return undefined
        const { history, offset } = await lastRecord()
        const hasRestarted = field(info, 'master_link_down_since_seconds') === -1
        return { history, timeline: 1, offset: hasRestarted ? offset : field(info, 'master_repl_offset') }
      },
      async recordHistory(history, isNew) {
        const info = await send('INFO', 'replication', 'persistence')
        const changes = field(info, 'rdb_changes_since_last_save')
        const code = `#!lua name=${LIBRARY}\n-- ${history} ${field(info, 'master_repl_offset')} ${changes + 1}\nredis.register_function('${LIBRARY}', function() end)`
        const store = (): Promise<string> => send('FUNCTION', 'LOAD', 'REPLACE', code)
        const last = await lastRecord()
        // FUNCTION FLUSH removes the record.
        if (!isNew && last.history === history) {
          // The next call tries again. An idle server writes nothing.
          if (changes > 0 && changes !== last.changes) await store().catch(() => {})
          return
        }
        const limits = await send<string[]>('CONFIG', 'GET', ...WRITE_LIMITS)
        // Sent together, so that the limits return even if this process exits.
        await Promise.all([
          isNew && send('CLIENT', 'UNPAUSE'),
          send('CONFIG', 'SET', ...WRITE_LIMITS.flatMap((name) => [name, '0'])),
          store(),
          send('CONFIG', 'SET', ...limits),
        ])
      },
      async endLog() {
        await send('CLIENT', 'PAUSE', String(PAUSE_MS), 'WRITE')
        return field(await send('INFO', 'replication'), 'master_repl_offset')
      },
      promote: async () => void (await send('REPLICAOF', 'NO', 'ONE')),
      setSynchronous: async (isOn) => void (await send('CONFIG', 'SET', 'min-replicas-to-write', isOn ? '1' : '0')),
      // A replica that has fallen behind fetches everything again by itself.
      oldestOffset: async () => 0,
      keepLogFor: async () => {},
    }
  },
}

function field(info: string, name: string): number {
  return Number(new RegExp(`^${name}:(-?\\d+)`, 'm').exec(info)?.[1])
}

function isStreaming(info: string): boolean {
  return /master_link_status:up|master_sync_in_progress:1/.test(info)
}

function classify(error: unknown): never {
  throw /^(WRONGPASS|NOPERM|BUSY|ERR max number)/.test(messageOf(error)) ? new ServerRefusal(messageOf(error)) : error
}
