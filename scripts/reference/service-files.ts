/* The keys of manifest.json and p2p.yaml, which share most of their definitions. */
import { z } from 'zod'
import { MANIFEST_KEYS, PROJECT_FILE, SERVICE } from '../../src/project-file/project/service-keys.ts'
import { MANIFEST_FIELDS } from '../../src/service/index.ts'
import { docComments } from './doc-comments.ts'
import { jsonSchemaOf, type Key, keysOf, keyTable, keyTables, type Schema } from './keys.ts'
import { code, type Regions } from './markdown.ts'

const MANIFEST_SOURCES = ['manifest', 'container', 'container-options'].map((name) => `service/definition/${name}.ts`)
const PROJECT_SOURCES = ['service-keys', 'build-key'].map((name) => `project-file/project/${name}.ts`)

const MANIFEST_SECTIONS = [
  'permissions',
  'limits',
  'health',
  'restart',
  'web',
  'exec',
  'container',
  'container.build',
  'container.network',
]

/** The regions of project-file.md that list a service's keys, in reading order. Any other key is appended to `settings`. */
const SERVICE_TOPICS = {
  source: [
    'path',
    'build',
    'command',
    'dev',
    'image',
    'port',
    'pull',
    'platform',
    'database',
    'settings',
    'copies',
    'name',
  ],
  settings: ['hosts', 'login', 'sticky', 'env', 'env-file', 'secrets', 'config', 'uses', 'grant'],
  placement: ['count', 'every', 'label', 'spread-by', 'per-node', 'memory', 'cpus'],
  rollouts: ['strategy', 'batch', 'watch', 'healthy-for', 'deadline', 'check', 'after', 'release', 'release-timeout'],
  jobs: ['once', 'cron', 'time-zone', 'retries'],
}

const manifestComments = docComments('MANIFEST', ...MANIFEST_SOURCES)
const serviceComments = docComments('SERVICE', ...PROJECT_SOURCES)

export function manifestRegions(): Regions {
  // Only the packer reads `files`, so the manifest's schema lacks it.
  const files = serviceKeys().keys.filter(({ path }) => path === 'files')
  return keyTables([...keysOf(jsonSchemaOf(z.object(MANIFEST_FIELDS)), manifestComments), ...files], MANIFEST_SECTIONS)
}

export function projectFileRegions(): Regions {
  const own = serviceKeys().keys.filter(({ path }) => !isManifestKey(path))
  const isInSection = ({ path }: Key): boolean => /^(?:build|backup)\./.test(path)
  const byName = Map.groupBy(
    own.filter((key) => !isInSection(key)),
    ({ path }) => firstNameOf(path),
  )
  const listed = Object.values(SERVICE_TOPICS).flat()
  const settings = [...SERVICE_TOPICS.settings, ...byName.keys().filter((name) => !listed.includes(name))]
  const topics = Object.entries({ ...SERVICE_TOPICS, settings }).map(
    ([topic, names]) => [topic, keyTable(names.flatMap((name) => byName.get(name) ?? []))] as const,
  )
  return {
    project: keyTable(projectKeys().keys.filter((key) => !isInSection(key))),
    ...Object.fromEntries(topics),
    ...keyTables(own.filter(isInSection), ['build', 'backup']),
    manifest: `${Object.keys(MANIFEST_KEYS)
      .sort()
      .map(code)
      .join(', ')
      .replaceAll(/(.{130,}?,) /g, '$1\n')}\n`,
  }
}

export interface DescribedSchema {
  schema: Schema
  keys: Key[]
}

/** Describes the top level of p2p.yaml. */
export function projectKeys(): DescribedSchema {
  const schema = jsonSchemaOf(PROJECT_FILE.extend({ services: z.object({}) }))
  return { schema, keys: keysOf(schema, docComments('PROJECT_FILE', ...PROJECT_SOURCES)) }
}

/** Describes a service in p2p.yaml. */
export function serviceKeys(): DescribedSchema {
  const schema = jsonSchemaOf(SERVICE)
  const inherited = [...manifestComments].filter(([path]) => isManifestKey(path))
  return { schema, keys: keysOf(schema, new Map([...inherited, ...serviceComments])) }
}

function isManifestKey(path: string): boolean {
  return Object.hasOwn(MANIFEST_KEYS, firstNameOf(path))
}

function firstNameOf(path: string): string {
  return path.replace(/[.[].*/, '')
}
