/* The project that runs on the virtual server: a database container, a built program, and a container that writes to a volume as its own user. */
import { execFileSync } from 'node:child_process'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import { buildSync } from 'esbuild'
import type { Cleanup } from '../../../e2e/support/node-process.ts'
import { pushImage, startRegistry } from '../../../e2e/support/registry.ts'
import { writeFolder } from '../../../unit/bundles/archive/support.ts'
import { postgresImage } from '../round-trip/postgres.ts'

export const HOST = 'shop.example'
export const CONTAINER_USER = 4321
const MEMORY_MB = 200

const SERVER = `const pool = new (require('pg').Pool)({ connectionString: process.env.DATABASE_URL }).on('error', () => {})
const GROW = 'const kept = []; while (kept.length < ${MEMORY_MB / 5}) kept.push(Buffer.alloc(1e7, 1)); console.log("grown")'
async function answer({ url, method }) {
  if (url === '/grow') return require('child_process').spawnSync(process.execPath, ['-e', GROW]).stdout
  if (url !== '/orders') return 'hello'
  await pool.query('CREATE TABLE IF NOT EXISTS orders (id serial)')
  if (method === 'POST') await pool.query('INSERT INTO orders DEFAULT VALUES')
  return (await pool.query('SELECT count(*) FROM orders')).rows[0].count
}
require('http').createServer((request, response) => {
  answer(request).then((text) => response.end(text), (error) => response.writeHead(500).end(error.message))
}).listen(process.env.PORT)`

/** Copies this machine's PostgreSQL and basic tools, with their libraries, and prints the layer. */
const LAYER = String.raw`mkdir -p usr/bin usr/lib usr/lib64 etc tmp var/run/postgresql var/lib/postgresql/data
for name in bin lib lib64; do ln -s usr/$name $name; done
programs=$(dpkg -L postgresql-15 postgresql-client-15 coreutils dash bash sed grep findutils tar gzip | grep ^/ | grep -E '/bin/[^/]+$|/plpgsql.so|/dict_snowball.so|/libpqwalreceiver.so')
programs="$programs /usr/bin/setpriv"
cp -L --parents $(ldd $programs 2>/dev/null | grep -oP '/\S+(?= \(0x)' | sed 's,^/lib,/usr/lib,' | sort -u) $programs .
cp -rL --parents /usr/share/postgresql/15 /usr/share/zoneinfo/Etc /usr/share/zoneinfo/UTC .
rm -rf usr/share/postgresql/15/man
printf 'root:x:0:0::/:/bin/sh\npostgres:x:999:999::/var/lib/postgresql:/bin/sh\n' >etc/passwd
printf 'root:x:0:\npostgres:x:999:\n' >etc/group
printf %s "$ENTRYPOINT" | install -D /dev/stdin usr/local/bin/docker-entrypoint.sh
chmod 1777 tmp
chown -R 999:999 var/run/postgresql var/lib/postgresql
tar -c .`

/** Pushes a stand-in for the official image. Like that one, it syncs what it writes. @returns its name */
async function pushPostgres(cleanup: Cleanup, directory: string): Promise<string> {
  const { env, entrypoint, command, dataPath, stopSignal } = postgresImage(
    15,
    '/usr/lib/postgresql/15/bin:/usr/local/bin:/usr/bin',
  )
  const [root, store] = ['image', 'registry'].map((name) => join(directory, name)) as [string, string]
  for (const path of [root, store]) mkdirSync(path)
  const ENTRYPOINT = entrypoint.replace('--no-sync ', '').replace('-F ', '')
  const layer = execFileSync('sh', ['-ec', LAYER], {
    cwd: root,
    env: { ...process.env, ENTRYPOINT },
    maxBuffer: 2 ** 28,
  })
  const config = {
    Env: Object.entries(env).map((entry) => entry.join('=')),
    Entrypoint: ['docker-entrypoint.sh'],
    Cmd: command,
    ExposedPorts: { '5432/tcp': {} },
    Volumes: { [dataPath]: {} },
    StopSignal: stopSignal,
  }
  const repository = `${await startRegistry(cleanup, store)}/postgres`
  const image = { layers: [layer], compress: (bytes: Buffer) => gzipSync(bytes, { level: 1 }) }
  const platform = { os: 'linux', architecture: 'amd64' }
  await pushImage(repository, '15', { ...image, config: { ...platform, config } })
  await pushImage(repository, 'client', { ...image, config: { ...platform, config: { Env: config.Env.slice(0, 1) } } })
  return repository
}

/** Writes the project to `directory/shop`. The server has no registry for npm, so the database driver is bundled. */
export async function writeProject(cleanup: Cleanup, directory: string): Promise<void> {
  const postgres = await pushPostgres(cleanup, directory)
  const stdin = { contents: SERVER, resolveDir: import.meta.dirname }
  const { outputFiles } = buildSync({ stdin, bundle: true, platform: 'node', write: false })
  await writeFolder(join(directory, 'shop'), {
    'p2p.yaml': `name: shop
services:
  db: { database: "postgres:15", copies: 1, image: "${postgres}:15" }
  web:
    path: web
    build: true
    hosts: [${HOST}]
    limits: { memoryMb: ${MEMORY_MB} }
    env: { DATABASE_URL: "{url:db}", npm_config_offline: "true" }
  worker:
    path: worker
    build: true
    volumes: ["files:/files"]
    env: { DATABASE_URL: "{url:db}" }
`,
    'web/package.json': '{"scripts":{"build":"mkdir dist && cp server.js dist","start":"node dist/server.js"}}',
    'web/server.js': outputFiles[0]?.text ?? '',
    'worker/Dockerfile': `FROM ${postgres}:client
RUN install -d -m 700 -o ${CONTAINER_USER} /files
USER ${CONTAINER_USER}
CMD ["sh", "-ec", "date >>/files/starts; trap exit TERM; sleep infinity & wait"]
`,
  })
}
