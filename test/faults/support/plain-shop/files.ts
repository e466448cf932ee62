/* The files of a project whose services write wherever the manual lets them. Its p2p.yaml has no key about copies, backups or updates. */
import { join } from 'node:path'
import { buildSync } from 'esbuild'

const [APP] = buildSync({
  entryPoints: [join(import.meta.dirname, 'app.ts')],
  bundle: true,
  platform: 'node',
  write: false,
  external: ['pg-native'],
}).outputFiles

/** Does with `service.dataDirectory` what app.ts does with a JSON file. */
const SERVICE = `import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { defineService } from 'p2p-core/service'
const read = (file) => (existsSync(file) ? JSON.parse(readFileSync(file, 'utf8')) : [])
let numbers
export default defineService({ name: 'sdk', version: '1.0.0', description: 'Stores numbers', methods: {},
  fetch(request, { service }) {
    const file = service.dataDirectory + '/orders.json'
    numbers ??= read(file)
    if (request.method !== 'POST') return Response.json(read(file))

    numbers.push(Number(new URL(request.url).pathname.slice(1)))
    writeFileSync(file + '.new', JSON.stringify(numbers))
    renameSync(file + '.new', file)
    return new Response('confirmed')
  },
})`

/** Each place has a service of its name, with these keys. */
const KEYS = {
  rows: { env: { DATABASE_URL: '{url:db}' } },
  volume: { volumes: ['orders'], env: { DATA: '{volume:orders}' } },
  sqlite: { volumes: ['tables'], env: { DATA: '{volume:tables}' } },
  data: { env: { DATA: '{data}' } },
  home: { env: {} },
  beside: { build: true, env: {} },
  sdk: { path: 'sdk', env: {} },
}

/** Keys for every app, with which to check that the ledger notices a loss. */
const ADDED_KEYS = JSON.parse(process.env['P2P_TEST_KEYS'] ?? '{}') as object

export type Place = keyof typeof KEYS
export const PLACES = Object.keys(KEYS) as Place[]

export function hostOf(place: Place): string {
  return `${place}.example`
}

/** Returns one version of the project `shop`, by path. Every service's code differs between versions. */
export function shopFiles(version: number, places: readonly Place[] = PLACES): Record<string, string> {
  const services: Record<string, object> = places.includes('rows') ? { db: { database: 'postgres:15' } } : {}
  for (const place of places) {
    const env = { PLACE: place, ...KEYS[place].env }
    services[place] = { path: 'app', hosts: [hostOf(place)], ...KEYS[place], env, ...ADDED_KEYS }
  }

  return {
    'p2p.yaml': JSON.stringify({ name: 'shop', services }),
    'app/package.json': JSON.stringify({ scripts: { start: 'node app.cjs' } }),
    'app/app.cjs': `${APP?.text}\n// Version ${version}\n`,
    'sdk/main.ts': `${SERVICE}\n// Version ${version}\n`,
  }
}
