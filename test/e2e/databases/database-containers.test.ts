/* Upgrades and restores PostgreSQL in stand-ins for the official images, which take their programs from this machine's folders. */
import { busyboxImage, NO_ENGINE, startEngine } from '../support/engine.ts'
import assert from 'node:assert/strict'
import { mkdirSync, realpathSync, writeFileSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { NEW_POSTGRES, RESTIC } from '../../../scripts/parts.ts'
import { familyOf } from '../../../src/runtime/processes/linux-processes.ts'
import { startCluster } from '../support/cluster.ts'
import { isLeftOut } from '../support/left-out.ts'
import { eventually, makeHome, p2pRunner } from '../support/node-process.ts'

const ENTRYPOINT = `#!/bin/sh -e
if [ "$(id -u)" = 0 ]; then
  mkdir -p "$PGDATA" /var/run/postgresql; chmod 700 "$PGDATA"; chown -R postgres "$PGDATA" /var/run/postgresql
  exec /usr/bin/setpriv --reuid 999 --regid 999 --clear-groups "$0" "$@"
fi
if [ ! -s "$PGDATA/PG_VERSION" ]; then
  echo "$POSTGRES_PASSWORD" >/tmp/password
  initdb --no-sync --locale=C --username="$POSTGRES_USER" --pwfile=/tmp/password --auth=scram-sha-256
  printf '%s\\n' "listen_addresses = '*'" 'jit = off' >>"$PGDATA/postgresql.conf"
fi
exec "$@"`

/** Only the images' variables tell what they are. */
const IMAGES = { 15: 'localhost/store:old', 18: 'localhost/store:new' }

const missing = ['restic 0.14', 'postgresql 18', 'nginx, mosquitto, gunicorn, postgres'].find(isLeftOut)

test('PostgreSQL in containers', { skip: NO_ENGINE || (missing && `needs ${missing}`) }, async (t) => {
  const engine = await startEngine('docker')
  const host = `unix://${engine.socketPath}`
  const prefix = realpathSync(NEW_POSTGRES)
  const versions = {
    15: { bin: '/usr/lib/postgresql/15/bin', volume: '/var/lib/postgresql/data', data: '/var/lib/postgresql/data' },
    18: { bin: `${prefix}/bin`, volume: '/var/lib/postgresql', data: '/var/lib/postgresql/18/docker' },
  }
  for (const [major, { bin, volume, data }] of Object.entries(versions)) {
    const config = {
      Env: [`PATH=${bin}:/bin`, `PG_MAJOR=${major}`, `PGDATA=${data}`],
      Volumes: { [volume]: {} },
      ExposedPorts: { '5432/tcp': {} },
      Entrypoint: ['/entrypoint'],
      Cmd: ['postgres'],
      StopSignal: 'SIGINT',
    }
    const passwd = 'root:x:0:0::/:/bin/sh\npostgres:x:999:999::/:/bin/sh\n'
    const files = [
      { name: 'entrypoint', content: ENTRYPOINT },
      { name: 'etc/passwd', content: passwd },
    ]
    await engine.load(await busyboxImage(config, files), IMAGES[major as `${15 | 18}`])
  }
  const home = makeHome(t)
  const cwd = home.directory
  const cluster = await startCluster(t, home, {
    workers: {},
    config: { container_engine: host, rate_limit_enabled: false },
    start: { env: { PATH: `${RESTIC.oldest}:${process.env['PATH']}` } },
  })
  const run = p2pRunner({ cwd, includesStderr: true, env: { DOCKER_HOST: host } })
  await run('login', '--credential-file', cluster.operatorFile)
  const folders = ['/usr', '/lib', '/lib64', prefix]
  const deploy = (name: string, major: 15 | 18) => {
    const db = {
      image: IMAGES[major],
      environment: { POSTGRES_USER: name, POSTGRES_PASSWORD: `it's "${name}"`, POSTGRES_DB: 'postgres' },
      volumes: [`pg:${versions[major].volume}`, ...folders.map((path) => `${path}:${path}:ro`)],
    }
    mkdirSync(join(cwd, name), { recursive: true })
    writeFileSync(join(cwd, name, 'compose.yaml'), JSON.stringify({ services: { db }, volumes: { pg: {} } }))
    const grants = ['net', ...folders.map((path) => `read=${path}`)].join()
    return run('deploy', `${name}/compose.yaml`, '--grant', grants, '--healthy-for', '1s', '--deadline', '5m')
  }
  const inside = (name: string, line: string) =>
    run(
      'exec',
      `${name}-db`,
      '--',
      'sh',
      '-ec',
      `export PGUSER=${name} PGPASSWORD="$POSTGRES_PASSWORD" PGDATABASE=postgres; ${line}`,
    )
  const untilUp = (name: string) =>
    eventually(
      () => inside(name, 'psql -c ""').catch(String),
      (output) => output === '',
    )
  const contents = async (name: string) => {
    await untilUp(name)
    return inside(
      name,
      'for table in accounts branches history tellers; do psql -Atc "table pgbench_$table" | sort | md5sum; done',
    )
  }
  await deploy('shop', 15)
  await untilUp('shop')
  await inside(
    'shop',
    'pgbench -iq; pgbench -t 50; psql -c "alter table pgbench_accounts alter bid set (n_distinct = 1)"',
  )
  const before = await contents('shop')
  const major = async () => (await inside('shop', 'psql -Atc "show server_version"')).slice(0, 2)

  await t.test('a backup that fails halfway does not crash the server', async () => {
    // A crash empties unlogged tables.
    await inside('shop', 'psql -c "create unlogged table witness as select 1"')
    const dump = 'touch /tmp/begun; (cat /dev/zero | while head -c 1000; do sleep 1; done) | cat'
    await run(
      'backups',
      'set',
      'shop',
      '--to',
      'node:coordinator-1',
      '--dump',
      dump,
      '--load',
      'cat',
      '--cron',
      '0 0 29 2 *',
    )
    const failed = assert.rejects(run('backups', 'run', 'shop'), /SIGKILL/)
    await inside('shop', 'until [ -f /tmp/begun ]; do sleep 1; done')
    const processes = await familyOf(cluster.nodes['coordinator-1']?.pid as number)
    const isRestic = (pid: number) =>
      readFile(`/proc/${pid}/comm`, 'utf8').then(
        (name) => name === 'restic\n',
        () => false,
      )
    for (const pid of processes) if (await isRestic(pid)) process.kill(pid, 'SIGKILL')
    await failed
    assert.equal(await inside('shop', 'psql -qAtc "table witness" -c "drop table witness"'), '1\n')
    await run('backups', 'unset', 'shop')
    await run('backups', 'set', 'shop', '--to', 'node:coordinator-1', '--no-continuous', '--cron', '0 0 29 2 *')
    await run('backups', 'run', 'shop')
  })

  await t.test('a deploy of another major version is refused, with a command that converts the data', async () => {
    const refusal = await deploy('shop', 18).catch(String)
    const [, command = ''] =
      /of PostgreSQL 15, which version 18 cannot read.*?p2p (data upgrade \S+ \w+)/s.exec(refusal) ?? []
    assert.ok(command, refusal)
    // Version 18 has no such column, so the dump does not load.
    await inside('shop', 'psql -c "create view old as select checkpoints_timed from pg_stat_bgwriter"')
    await assert.rejects(
      run(...command.split(' '), '--yes'),
      /Not upgraded.*checkpoints_timed.*previous version and data/s,
    )
    assert.deepEqual([await contents('shop'), await major()], [before, '15'])
    await inside('shop', 'psql -c "drop view old"')
    // The old pg_dumpall would name this grantor, whom version 18 does not accept.
    await inside(
      'shop',
      'psql -c "create role lead createrole; create role readers; create role app; set role lead; grant readers to app"',
    )
    const upgraded = await run(...command.split(' '), '--yes')
    assert.match(upgraded, /All 4 tables have the same number of rows/)
    assert.doesNotMatch(upgraded, /old version's pg_dumpall/)
    await deploy('shop', 18)
    assert.deepEqual([await contents('shop'), await major()], [before, '18'])
    await assert.rejects(
      run('backups', 'restore', 'shop', '--yes'),
      /files of PostgreSQL 15, but shop-db runs 18.*--into/,
    )
  })

  await t.test('a physical backup and its log go into a service with another superuser and password', async () => {
    await run('backups', 'set', 'shop', '--to', 'node:coordinator-1', '--continuous', '--cron', '0 0 29 2 *')
    await Promise.all([run('backups', 'run', 'shop'), deploy('staging', 18)])
    await inside('shop', 'pgbench -nt 50')
    const at = new Date().toISOString()
    const expected = await contents('shop')
    await inside('shop', 'psql -c "delete from pgbench_history"')
    await run('backups', 'restore', 'shop', '--at', at, '--into', 'staging', '--yes')
    assert.equal(await contents('staging'), expected)
    await assert.rejects(inside('staging', 'PGPASSWORD=wrong psql -h 127.0.0.1 -c ""'), /authentication failed/)
  })

  await t.test('a restore to just before DROP DATABASE brings it back, and names the unlogged tables', async () => {
    await inside(
      'shop',
      'createdb archive; psql -d archive -c "create table orders as select 42; create unlogged table carts ()"',
    )
    const at = new Date().toISOString()
    await inside('shop', 'dropdb archive')
    assert.match(await run('backups', 'restore', 'shop', '--at', at, '--yes'), /come back empty: archive\.carts/)
    await untilUp('shop')
    assert.equal((await inside('shop', 'psql -d archive -Atc "table orders"')).trim(), '42')
  })
})
