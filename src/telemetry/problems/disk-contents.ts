import { formatBytes } from '../../base/binary/bytes.ts'
import type { DiskContent } from '../contract/disk-use.ts'
import type { Finding } from '../contract/problem.ts'

/* Words what fills a disk, and the way out. */

export interface KnownContent extends DiskContent {
  /** Set for the data of PostgreSQL. It is empty while the server does not respond. */
  tables?: readonly { name: string; totalBytes: number }[]
}

const NAMED_MAX = 3
/** A smaller share of the disk's contents, or of a database, is not worth naming or deleting. */
const RELEVANT_RATIO = 0.05
/** The app chooses the names of its tables, so only those that are safe in both SQL and a shell go into a command. */
const SAFE_TABLE = /^(\w+|"\w+")(\.(\w+|"\w+"))?$/

const WORDS: Record<DiskContent['kind'], (name: string, node: string) => [subject: string, remedy: string]> = {
  data: (name) => [
    `the data of ${name}`,
    `Delete what ${name} no longer needs, or move it to a larger disk: p2p move ${name} NODE`,
  ],
  'unused-data': (name) => [
    `the set-aside data of ${name}`,
    `It may be the only copy, so check the set-aside data before you delete it: p2p data ${name}`,
  ],
  scratch: (name) => [
    `the files of ${name} outside its volumes`,
    `A restart deletes temporary files, and sets data aside: p2p restart ${name}`,
  ],
  logs: (_, node) => [
    'logs',
    `Lower log_store_max_mb or log_spool_max_mb in the configuration of ${node}, and restart it`,
  ],
  bundles: () => [
    'deployed bundles',
    'Remove unused projects and previews, or lower service_versions_kept on the coordinators',
  ],
  'build-cache': () => ['build caches', 'To build on another node from now on, set "build.label"'],
  backups: () => [
    'backups',
    'Keep fewer backups, or store them elsewhere, with --keep or --to of p2p backups set. To list them: p2p backups',
  ],
  images: (_, node) => [
    'container images',
    `To delete the images that no container uses, run on ${node}: docker image prune --all`,
  ],
  state: (name, node) => [
    `${name} in the state directory`,
    `If you put ${name} in the state directory of ${node}, move it elsewhere`,
  ],
  reserve: () => ['the reserve', 'The reserve returns once there is enough space'],
  other: (_, node) => [
    'files outside P2P Core',
    `To find the largest folders, run on ${node}: sudo du -xh -d 3 MOUNT_POINT | sort -h | tail`,
  ],
}

/** Adds what fills a node's disk to its problem. @param contents largest first */
export function withDiskContents(finding: Finding, contents: readonly KnownContent[]): Finding {
  const { node_id: node = '' } = finding
  const usedBytes = contents.reduce((sum, { bytes }) => sum + bytes, 0)
  const [largest, ...rest] = contents.filter(({ kind }) => kind !== 'reserve')
  if (!largest) return finding

  const named = [largest, ...rest.filter(({ bytes }) => bytes >= usedBytes * RELEVANT_RATIO)].slice(0, NAMED_MAX)
  const texts = named.map((content) => contentText(content, contents))
  const steps = [...firstSteps(finding, contents), ...stepsFor(largest, node)]
  const remedy = `Free up space, or enlarge the disk. ${steps.join('. ')}`

  // The members of a project may read only about its own data.
  const services = largest.kind !== 'state' && largest.name !== undefined ? [largest.name] : []
  return {
    ...finding,
    detail: `${finding.detail} Most space is taken by ${texts.join(', then ')}.`,
    remedy,
    effects: [{ services, detail: `Most space is taken by ${texts[0]}.`, remedy }],
    forOthers: { detail: finding.detail, remedy: `Ask an admin to free up space on ${node}` },
  }
}

function subjectOf({ kind, name = '', tables }: KnownContent): string {
  return tables ? `the database ${name}` : WORDS[kind](name, '')[0]
}

function contentText(content: KnownContent, all: readonly KnownContent[]): string {
  const { kind, bytes, tables, wal_bytes: walBytes, largest_folder: folder } = content
  const partial = all
    .filter((each) => each.is_partial)
    .sort((a, b) => Number(b.kind === 'data') - Number(a.kind === 'data'))
  if (kind === 'other' && partial.length > 0) {
    const candidates = partial.slice(0, NAMED_MAX).map(subjectOf).join(', ')
    return `files that the node cannot measure (${formatBytes(bytes)}), such as ${candidates} or files outside P2P Core`
  }

  const facts = [`${content.is_partial ? 'at least ' : ''}${formatBytes(bytes)}`]
  const [table] = tables ?? []
  if (table) facts.push(`largest table: ${table.name}, ${formatBytes(table.totalBytes)}`)
  if (walBytes) facts.push(`write-ahead log: ${formatBytes(walBytes)}`)
  else if (folder !== undefined && !tables) facts.push(`largest folder: ${folder}`)
  return `${subjectOf(content)} (${facts.join('; ')})`
}

/** A disk that is merely filling up keeps its reserve. */
function firstSteps({ node_id: node, severity }: Finding, contents: readonly KnownContent[]): string[] {
  const command = `p2p nodes free-space ${node}`
  if (contents[0]?.kind === 'build-cache') return [`Delete the build caches: ${command}`]

  const reserve = contents.find(({ kind }) => kind === 'reserve')
  if (!reserve || severity !== 'error') return []
  return [
    `Repairs need space too, so first release the reserve of ${formatBytes(reserve.bytes)}: ${command}`,
    'If that fails, delete the file "reserve" in its state directory',
  ]
}

function stepsFor({ kind, name = '', bytes, tables, wal_bytes: walBytes = 0 }: KnownContent, node: string): string[] {
  if (!tables) return [WORDS[kind](name, node)[1]]

  const [table] = tables
  const steps = ['Stop any app that keeps filling it']
  if (!table || table.totalBytes >= bytes * RELEVANT_RATIO) {
    const isNamed = table !== undefined && SAFE_TABLE.test(table.name)
    const target = isNamed ? table.name : 'TABLE_NAME'
    if (!isNamed) steps.push(`Once it runs, list its largest tables: p2p db status ${name}`)
    steps.push(
      `Save a copy on another machine: p2p db export ${name} ${name}.sql`,
      `DELETE frees no space, so if you can do without all rows of the table, run: p2p db shell ${name} -- -c 'TRUNCATE ${target}'`,
    )
  }

  if (walBytes > bytes / 2) {
    steps.push(
      'Never delete files of the log. It grows up to the setting max_wal_size, and further while a standby, backup or other reader is behind',
      `To list the readers: p2p db shell ${name} --admin -- -c 'TABLE pg_replication_slots'`,
    )
  }
  return [...steps, `To keep all data, move it to a larger disk instead: p2p move ${name} NODE`]
}
