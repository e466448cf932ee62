import type { DatabaseEngine, ManagedServer } from '../engine.ts'
import { loadWith, script } from '../script.ts'
import { REDIS_REPLICATION } from './replication.ts'

const CONNECTION = script('redis/scripts/connection.sh')

const SERVER: Omit<ManagedServer, 'kind' | 'image' | 'program' | 'format'> = {
  holds: 'keys',
  url: { scheme: 'redis', port: 6379, portName: 'redis' },
  // A number in the URL would override the one that an app has chosen for each of its connections.
  database: { usual: '0', adopted: '0', variables: [] },
  passwordVariables: ['REDIS_PASSWORD'],
  fixedUser: 'default',
  hasTwoPasswords: () => true,
  stopSignal: 'SIGTERM',
  reserved: /^(port|bind|dir|dbfilename|daemonize|requirepass|user|aclfile|include|appendfilename|appenddirname)$/,
  variables: (form) => ({
    REDIS_PASSWORD_FILE: '{file:password}',
    P2P_DATABASE_DIRECTORY: form === 'program' ? '{data}' : '/data',
  }),
  defaults: (memoryMb, chosen) => ({
    appendonly: true,
    // The server's own default confirms a write up to a second before it is on disk.
    ...(!/^(false|no)$/i.test(String(chosen['appendonly'])) && { appendfsync: 'always' }),
    // The rest is for the copy that the server makes while it saves. At the limit, writes fail; nothing is evicted unless a setting says so.
    ...(memoryMb > 0 && { maxmemory: `${Math.ceil(memoryMb * 0.6)}mb` }),
  }),
  arguments: (name, value) => [
    `${name} ${typeof value === 'boolean' ? (value ? 'yes' : 'no') : value === '' ? '""' : value}`,
  ],
  // The current images of Redis declare no volume. This is the name that the volume of an earlier one has.
  container: () => ({ volumes: { '/data': 'data' } }),
  library: script('redis/scripts/library.sh'),
  replication: REDIS_REPLICATION,
  importAdvice: (error) =>
    /temporary copy of the service did not|^Reading the dump/.test(error)
      ? 'The file is damaged, or has a newer format. For that, set "database" to the kind and version that wrote it'
      : undefined,
}

export const REDIS: DatabaseEngine = {
  name: 'redis',
  signs: {
    image: /^(?:redis|valkey)$/,
    command: /^(?:redis|valkey)-server$/,
    variable: /^(?:REDIS|VALKEY)_VERSION$/,
    dataPath: '/data',
    paths: /^\/data$/,
  },
  dumps: {
    title: 'Redis (redis-cli --rdb)',
    facts: CONNECTION,
    dump: `${CONNECTION}dump`,
    load: loadWith(script('redis/scripts/load.sh')),
    loadsOffline: true,
  },
  servers: [
    {
      ...SERVER,
      kind: 'redis',
      image: { name: 'redis', usualVersion: '8' },
      // Valkey also installs its programs under the names of Redis.
      program: { command: 'redis-server', version: /^Redis server v=(\d+\.\d+\.\d+)/ },
      format: { numbers: 2, sharedWith: 'valkey' },
    },
    {
      ...SERVER,
      kind: 'valkey',
      image: { name: 'valkey/valkey', usualVersion: '8' },
      program: { command: 'valkey-server', version: /erver v=(\d+\.\d+\.\d+)/ },
      format: { numbers: 2, sharedWith: 'redis' },
    },
  ],
}
