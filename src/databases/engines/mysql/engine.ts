import type { DatabaseEngine, ManagedServer } from '../engine.ts'
import { loadWith, script } from '../script.ts'
import { claimObjects } from './objects.ts'
import { MYSQL_STAGING } from './staging.ts'

const CONNECTION = script('mysql/scripts/connection.sh')

const SERVER: Omit<ManagedServer, 'kind' | 'image' | 'program'> = {
  format: { numbers: 2, isConvertedInPlace: true },
  holds: 'tables',
  url: { scheme: 'mysql', port: 3306, portName: 'sql' },
  database: { usual: 'app', variables: ['MARIADB_DATABASE', 'MYSQL_DATABASE'] },
  passwordVariables: ['MARIADB_ROOT_PASSWORD', 'MYSQL_ROOT_PASSWORD'],
  // Since MySQL 8 and MariaDB 10.4.
  hasTwoPasswords: (version) => !/^(?:5|10\.[0-3])\b/.test(version),
  claimObjects,
  stopSignal: 'SIGTERM',
  reserved: /^(port|bind.address|datadir|socket|pid.file|init.file|user|skip.networking|skip.grant.tables)$/,
  variables: (form, name) => ({
    MYSQL_ROOT_PASSWORD_FILE: '{file:admin}',
    MYSQL_DATABASE: name,
    ...(form === 'program' && { P2P_DATABASE_DIRECTORY: '{data}/main' }),
  }),
  defaults: (memoryMb) => ({
    // Otherwise only the admin could create triggers and functions.
    log_bin_trust_function_creators: true,
    ...(memoryMb > 0 && { innodb_buffer_pool_size: `${Math.ceil(memoryMb / 2)}M` }),
  }),
  arguments: (name, value) => [`--${name}=${typeof value === 'boolean' ? Number(value) : value}`],
  usesEntryPoint: true,
  listsProcesses: true,
  library: script('mysql/scripts/library.sh'),
  staging: MYSQL_STAGING,
  importAdvice(error) {
    if (error.includes('ERROR 1273 '))
      return 'The dump is of another or a newer server. Set "database" to that, or replace the collation in the file'
    return /ERROR (?:1044|1142|1227|1370) /.test(error)
      ? "A dump may only change its own database. Remove that statement, or name the dump's database in a first line: USE NAME;"
      : undefined
  },
}

export const MYSQL: DatabaseEngine = {
  name: 'mysql',
  signs: {
    image: /^(?:mariadb|mysql)$/,
    command: /^(?:mariadbd|mysqld)(?:[-_]safe)?$/,
    variable: /^(?:MARIADB|MYSQL)_(?:MAJOR|VERSION)$/,
    programVariable: 'MYSQL_UNIX_PORT',
    dataPath: '/var/lib/mysql',
    paths: /^\/var\/lib\/mysql$/,
  },
  dumps: {
    title: 'MariaDB or MySQL (mariadb-dump or mysqldump)',
    facts: `${CONNECTION}inspect`,
    dump: `${CONNECTION}dump`,
    load: loadWith(script('mysql/scripts/load.sh')),
    login: `${CONNECTION}sign_in`,
    omits: "MySQL's SET PERSIST settings, the history of MariaDB's system-versioned tables",
    accounts: {
      variables: /^(?:MYSQL|MARIADB)_(?:ROOT_PASSWORD|PASSWORD|USER|DATABASE)$/,
      keptByOthers: 'the passwords in its variables',
      current: 'the accounts in its variables',
    },
  },
  servers: [
    {
      ...SERVER,
      kind: 'mysql',
      image: { name: 'mysql', usualVersion: '8.4', versionVariable: 'MYSQL_VERSION' },
      // MariaDB also installs its programs under the names of MySQL.
      program: { command: 'mysqld', version: /Ver (\d+\.\d+\.\d+)(?![\d.]*-MariaDB)/ },
    },
    {
      ...SERVER,
      kind: 'mariadb',
      image: { name: 'mariadb', usualVersion: '11.4', versionVariable: 'MARIADB_VERSION' },
      program: { command: 'mariadbd', version: /Ver (\d+\.\d+\.\d+)/ },
      variables: (form, name) => ({
        ...SERVER.variables(form, name),
        ...(form === 'container' && { MARIADB_AUTO_UPGRADE: '1' }),
      }),
    },
  ],
}
