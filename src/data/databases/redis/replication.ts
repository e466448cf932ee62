import { messageOf } from '../../../base/errors.ts'
import { type ServerConnection, ServerRefusal, type ServerReplication, type ServerState } from '../replication.ts'

const RESERVED =
  /^((replica|slave)of|(master|primary)(auth|user)|min_(replicas|slaves)_to_write|(replica|slave)_(announce_ip|read_only|serve_stale_data)|syslog_ident|cluster_enabled|repl_diskless_load|shutdown_.*)$/
const OFF = /^(no|false)$/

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
    const inspect = async (): Promise<ServerState> => {
      const info = await send('INFO', 'replication')
      const offset = Number(/^master_repl_offset:(\d+)/m.exec(info)?.[1])
      const replicas = info.matchAll(/^slave\d+:ip=(\w+),.*state=online,offset=(\d+),lag=(\d+)/gm)
      return {
        identity: await setting('syslog-ident'),
        isPrimary: info.includes('role:master'),
        isStreaming: /master_link_status:up|master_sync_in_progress:1/.test(info),
        isSynchronous: (await setting('min-replicas-to-write')) !== '0',
        offset,
        standbys: [...replicas].map(([, name = '', acknowledged, seconds]) => {
          const lagBytes = Math.max(0, offset - Number(acknowledged))
          return { name, offset: Number(acknowledged), lagBytes, lagMs: lagBytes && 1_000 * Number(seconds) }
        }),
      }
    }
    return {
      inspect,
      async finalPosition() {
        const { isStreaming, offset } = await inspect()
        return isStreaming ? undefined : { timeline: 1, offset }
      },
      promote: async () => void (await send('REPLICAOF', 'NO', 'ONE')),
      setSynchronous: async (isOn) => void (await send('CONFIG', 'SET', 'min-replicas-to-write', isOn ? '1' : '0')),
      // A replica that has fallen behind fetches everything again by itself.
      oldestOffset: async () => 0,
      keepLogFor: async () => {},
    }
  },
}

function classify(error: unknown): never {
  throw /^(WRONGPASS|NOPERM|BUSY|ERR max number)/.test(messageOf(error)) ? new ServerRefusal(messageOf(error)) : error
}
