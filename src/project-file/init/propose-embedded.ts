/* Keeps the data of a database that runs inside a Java app: H2, HSQLDB, Derby or SQLite. */
import { join, posix } from 'node:path'
import type { AppFacts } from '../../builds/detect/app-facts.ts'
import type { EmbeddedDatabase } from '../../builds/detect/framework.ts'
import type { ImageLayout } from '../../builds/detect/image-layout.ts'
import { has } from '../../builds/detect/project.ts'
import { addVariables, addVolume, type Draft, isSet, type Proposal } from './proposal.ts'

const TITLES: Readonly<Record<string, string>> = { h2: 'H2', hsqldb: 'HSQLDB', derby: 'Derby', sqlite: 'SQLite' }

interface JdbcUrl {
  engine: string
  title: string
  isInMemory: boolean
  /** The subfolder of the app that holds its files, if it names one. */
  folder: string | undefined
  /** The settings that follow the path, without credentials and those for memory. */
  options: string
}

/** @returns whether the app has such a database */
export function connectEmbedded(
  proposal: Proposal,
  draft: Draft,
  app: AppFacts,
  image: ImageLayout | undefined,
): boolean {
  const { embeddedUrl } = app.signs
  const database: EmbeddedDatabase | undefined = app.framework?.embedded ?? (embeddedUrl && { url: embeddedUrl.value })
  if (!database) return false
  if (database.variable !== undefined && isSet(draft, database.variable)) return true

  const url = parseUrl(database.url)
  draft.singleReason ??= `it runs ${url.title} itself`

  // In an image with a user of its own, a new volume belongs to root.
  const canMount = !image || !image.hasUser
  const directory = image && (image.directory ?? '/')
  if (canMount && url.folder !== undefined && !app.holdsCode(url.folder)) {
    keepFolder(proposal, draft, url, posix.join(directory ?? '', url.folder))
  } else if (canMount && database.variable !== undefined && !(url.isInMemory && database.unrepeatable)) {
    moveToVolume(proposal, draft, { ...database, variable: database.variable }, directory)
  } else {
    warnOfLoss(proposal, draft, database)
  }
  return true
}

function parseUrl(url: string): JdbcUrl {
  const [, engine = '', path = '', rest = ''] = /^jdbc:(\w+):(?:file:)?([^;?]*)(.*)/.exec(url) ?? []
  const isInMemory = /^(:?mem(ory)?:|$)/.test(path) || rest.includes('mode=memory')
  const folder = isInMemory ? undefined : /^(?:\.\/)?((?:\.?\w[\w-]*\/)+)[^/]+$/.exec(path)?.[1]?.slice(0, -1)
  const options = rest.match(/[;?&](?!DB_CLOSE_DELAY|PASSWORD|USER|INIT|create=)\w+=[\w,-]+/gi) ?? []
  const kept = engine === 'sqlite' ? (isInMemory ? [] : options) : options.filter((each) => each.startsWith(';'))

  return {
    engine,
    title: TITLES[engine] ?? engine,
    isInMemory,
    // A volume there would hide the JAR.
    folder: /^(target|build|src)\b/.test(folder ?? '') ? undefined : folder,
    options: kept.join(''),
  }
}

function fileUrl({ engine, options }: JdbcUrl, folder: string): string {
  if (engine === 'sqlite') return `jdbc:sqlite:${folder}/app.db${options}`
  if (engine === 'derby') return `jdbc:derby:${folder}/app;create=true${options}`
  return `jdbc:${engine}:file:${folder}/app${options}`
}

function keepFolder({ guesses }: Proposal, draft: Draft, { title }: JdbcUrl, folder: string): void {
  const volume = draft.keys.volumes?.find((each) => each.endsWith(`:${folder}`)) ?? addVolume(draft, 'data', folder)
  guesses.add(`${draft.key} keeps its ${title} database in the volume ${volume}`)
}

function moveToVolume(
  proposal: Proposal,
  draft: Draft,
  database: EmbeddedDatabase & { variable: string },
  directory: string | undefined,
): void {
  const url = parseUrl(database.url)
  const name = has(join(proposal.folder, draft.keys.path ?? '.'), 'data') ? `${url.engine}-data` : 'data'
  const folder = posix.join(directory ?? '', name)
  keepFolder(proposal, draft, url, folder)

  // H2 refuses a relative path that does not begin with a dot.
  addVariables(draft, { [database.variable]: fileUrl(url, directory ? folder : `./${folder}`) })
  if (!url.isInMemory) return

  addVariables(draft, database.implied ?? {})
  proposal.warnings.add(
    `the settings of ${draft.key} keep ${url.title} in memory, which each restart would empty, so ${database.variable} moves it to a volume. If the app adds sample rows when it starts, make it check for them first`,
  )
}

function warnOfLoss(proposal: Proposal, { key, dockerfile }: Draft, database: EmbeddedDatabase): void {
  const url = parseUrl(database.url)
  const { variable = 'its URL', implied, unrepeatable } = database
  const folder = dockerfile === undefined ? './data' : '/data'
  const settings = Object.entries({ [variable]: fileUrl(url, folder), ...(url.isInMemory && implied) })

  const steps = [
    ...(url.isInMemory && unrepeatable ? [`make ${unrepeatable} safe to run at every start`] : []),
    ...(dockerfile === undefined ? [] : [`create /data for the image's user in ${dockerfile}`]),
    `add "volumes: [data:${posix.normalize(folder)}]"`,
    `and set ${settings.map(([name, value]) => `${name} to ${value}`).join(', ')}`,
  ]
  proposal.warn(
    `${key} keeps its ${url.title} database ${url.isInMemory ? 'in memory' : 'outside a volume'}, so each restart empties it. To keep the data, ${steps.join(', ')}`,
    { until: { service: key, path: ['volumes'] } },
  )
}
