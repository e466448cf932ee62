import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { z } from 'zod'
import { PATH } from '../../../src/config/path.ts'
import { CONFIG_SCHEMA } from '../../../src/config/schema.ts'
import type { Cleanup } from './node-process.ts'

/** What each path of the configuration names. A new path key needs a row here, and the node must hide it from services. */
const KINDS: Readonly<Record<string, 'directory' | 'file' | 'socket'>> = {
  state_directory: 'directory',
  services_directory: 'directory',
  plot_file: 'file',
  container_engine: 'socket',
  'backup.to': 'directory',
  'backup.credentials_file': 'file',
  'alerts.script': 'file',
  'acme.ca_file': 'file',
  'oidc.ca_file': 'file',
  etcd_path: 'file',
  etcd_ca_file: 'file',
  etcd_cert_file: 'file',
  etcd_key_file: 'file',
}

/** Returns the dotted names of the keys that accept a path or a Unix socket. */
function pathKeys(): string[] {
  const patternOf = (schema: z.ZodType) => z.toJSONSchema(schema, { io: 'input', unrepresentable: 'any' })
  const { pattern } = patternOf(PATH)
  const keysIn = (value: unknown, key: string): string[] => {
    if (typeof value === 'string') return value === pattern || value.startsWith('^unix:') ? [key] : []
    if (typeof value !== 'object' || value === null) return []
    return Object.entries(value).flatMap(([name, inner]) =>
      name === 'properties'
        ? Object.entries(inner as object).flatMap(([each, schema]) => keysIn(schema, key ? `${key}.${each}` : each))
        : keysIn(inner, key),
    )
  }
  return [...new Set(keysIn(patternOf(CONFIG_SCHEMA), ''))]
}

export interface Markers {
  /** A value for every path key of the configuration, by dotted name. Files are not created. `container_engine` lacks its `unix://`. */
  paths: Record<string, string>
  /** The directories that hold a world-readable file `marker` and a listening socket `marker.sock`. */
  directories: string[]
}

/**
 * Creates a directory for each path key of the configuration and for each name in `more`, and puts markers in it.
 * @param seenAs where the node sees `root`, if it is mounted elsewhere
 */
export async function plantMarkers(t: Cleanup, root: string, more: string[] = [], seenAs = root): Promise<Markers> {
  assert.deepEqual(pathKeys().sort(), Object.keys(KINDS).sort(), 'every path key of the configuration has markers')
  const names = [...Object.keys(KINDS), ...more]
  for (const name of names) {
    const directory = join(root, name)
    mkdirSync(directory, { recursive: true })
    writeFileSync(join(directory, 'marker'), `marker of ${name}\n`)
    const server = createServer((socket) => socket.on('error', () => {}).end())
    await once(server.listen({ path: join(directory, 'marker.sock'), writableAll: true }), 'listening')
    t.after(() => server.close())
  }
  const inside = { directory: '', file: 'file', socket: 'marker.sock' }
  return {
    paths: Object.fromEntries(Object.entries(KINDS).map(([key, kind]) => [key, join(seenAs, key, inside[kind])])),
    directories: names.map((name) => join(seenAs, name)),
  }
}

/** Returns a shell script that prints one line: `found:`, followed by every marker, socket and configured file that it can reach. */
export function markerSearch({ directories }: Pick<Markers, 'directories'>): string {
  return `found=
for directory in ${directories.map((path) => `'${path}'`).join(' ')}; do
  for file in "$directory/marker" "$directory/file"; do
    if [ -s "$file" ] && [ -r "$file" ]; then found="$found $file"; fi
  done
  if [ -S "$directory/marker.sock" ]; then found="$found $directory/marker.sock"; fi
done
echo "found:$found"
`
}
