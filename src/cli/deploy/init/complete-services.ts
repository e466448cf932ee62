import { existsSync } from 'node:fs'
import { join, posix } from 'node:path'
import {
  appFacts,
  type AppFacts,
  generateDockerfile,
  imageLayout,
  languageOf,
  MIGRATES,
  singleInstanceReason,
  sourceText,
  sqlStoreOf,
} from '../../../bundles/index.ts'
import { HOME_PATH } from '../../../service/index.ts'
import { addToBuild, addVariables, type Draft, isContainer, isSet, type Proposal } from './proposal.ts'
import { connectServer, connectSqlite } from './propose-databases.ts'
import { messageOf } from '../../../base/errors.ts'
import { cutText } from '../../../base/cut-text.ts'

/** Keys with which an app signs its own sessions, so that any random value works. */
const OWN_KEY = /^((SESSION|COOKIE|JWT|AUTH|NEXTAUTH|BETTER_AUTH|PAYLOAD)_SECRET|((FLASK|DJANGO|JWT)_)?SECRET_KEY)$/
const NAMES_CHARACTERS_MAX = 600
const BUILD_SECRETS_MAX = 8
/** Packages that need something which p2p init does not provide. */
const OTHER_NEEDS: readonly [RegExp, advice: string][] = [
  [
    /^(mongoose|mongodb|pymongo|mongoid|motor|.*-data-mongodb|go\.mongodb\.org.*)$/,
    'Add MongoDB as a service with "image", or pass the address of a hosted one',
  ],
  [/^(h2|hsqldb)$/, 'If it uses that database in production, put its file in a volume'],
  [/^(puppeteer|playwright)$/, 'Its browser needs a Dockerfile'],
  [/^(multer|formidable|carrierwave)$/, 'If it saves uploads to a folder, add that to "volumes"'],
  [
    /^@sveltejs\/adapter-(auto|vercel|netlify|cloudflare)$|^@astrojs\/(vercel|netlify|cloudflare)$/,
    'Build it with the adapter for Node.js instead',
  ],
]

/** Adds what the frameworks and drivers of the services need, without changing what the project's own files have said. */
export async function completeServices(proposal: Proposal): Promise<void> {
  for (const [path, drafts] of Map.groupBy(proposal.drafts, ({ keys }) => keys.path)) {
    if (path === undefined) continue
    const folder = join(proposal.folder, path)
    if (!existsSync(folder)) {
      proposal.warnings.add(`the folder ${path} does not exist. Correct "path"`)
      continue
    }
    const app = await appFacts(folder)
    const main = drafts.find(({ hosts, isSite }) => hosts && !isSite) ?? (drafts[0] as Draft)
    const { worker, name } = app.framework ?? {}
    if (worker !== undefined && drafts.length === 1 && main.hosts && !main.isSite) {
      if (isContainer(main))
        proposal.warnings.add(`unless the image runs the background jobs, add a service with "command: ${worker}"`)
      else {
        const { build, container, grant, env, secrets, volumes } = structuredClone(main.keys)
        drafts.push(proposal.add('worker', { path, build, container, grant, env, secrets, volumes, command: worker }))
        proposal.guesses.add(`A worker runs the background jobs of ${name}: ${worker}`)
      }
    }
    for (const draft of drafts) {
      if (!draft.isSite)
        completeService(proposal, draft, app, {
          folder,
          migrates: draft === main && !drafts.some(({ keys }) => keys.release),
        })
      completeBuild(proposal, draft, app)
      if (draft.hosts) chooseCount(proposal, draft, folder)
    }
    await describeImage(proposal, main, app, folder)
    nameGaps(proposal, main, app)
  }
}

function completeService(
  proposal: Proposal,
  draft: Draft,
  app: AppFacts,
  { folder, migrates }: { folder: string; migrates: boolean },
): void {
  const { guesses, warnings } = proposal
  const { key, keys } = draft
  const { framework, migration } = app
  const image = draft.dockerfile === undefined ? undefined : imageLayout(folder, draft.dockerfile)
  addVariables(
    draft,
    Object.fromEntries(Object.entries(framework?.env ?? {}).filter(([name]) => !image?.variables.has(name))),
  )
  if (framework?.key) {
    const { variable, length } = framework.key
    // Another platform's file does not know the length.
    if (typeof keys.secrets?.[variable] === 'object') keys.secrets[variable] = { generate: true, length }
    // A generated key would override the one in the credentials.
    if (!isSet(draft, 'RAILS_MASTER_KEY')) proposal.generate(draft, variable, length)
  }
  for (const variable of app.variables.read) if (OWN_KEY.test(variable)) proposal.generate(draft, variable)
  for (const [name, path] of Object.entries(framework?.volumes ?? {})) {
    if (keys.volumes?.some((each) => each.startsWith(`${name}:`) || each.endsWith(path))) continue
    if (image && (image.directory === undefined || path === HOME_PATH)) {
      warnings.add(
        `${framework?.name} saves files in ${path}. Add "volumes: [${name}:/PATH]", with that folder's path in the image`,
      )
      continue
    }
    const volume = `${name}:${posix.join(image?.directory ?? '', path)}`
    keys.volumes = [...(keys.volumes ?? []), volume]
    guesses.add(`${framework?.name} keeps the files that its users save in the volume ${volume}`)
  }
  if (image && draft.hosts && keys.port === undefined && image.ports.length !== 1) {
    // The node passes the port to the app as PORT.
    const followsPort =
      image.startup !== '' &&
      !/nginx|caddy|apache/.test(image.startup) &&
      (app.variables.read.has('PORT') || /\b(npm|pnpm|yarn)\b|\$\{?PORT/.test(image.startup))
    keys.port = image.ports[0] ?? (followsPort ? 3_000 : undefined)
    if (keys.port === undefined)
      warnings.add(`${draft.dockerfile} exposes no port. Unless its base image does, set "port" for ${key}`)
    else guesses.add(`${key} serves HTTP on port ${keys.port} in its container`)
  }
  if (!image && /collectstatic|assets:precompile|run build\b/.test(keys.command ?? app.startup))
    warnings.add(
      `${key} builds files when it starts, but outside a container its folder is read-only. Set "command" without that step`,
    )
  const hasDatabase = connectServer(proposal, draft, app, 'sql') || connectSqlite(proposal, draft, app)
  const { opensDatabase } = app.variables
  if (!hasDatabase && opensDatabase !== undefined && ![...app.drivers.keys()].some(sqlStoreOf)) {
    draft.singleReason ??= 'it may use SQLite'
    warnings.add(
      `${opensDatabase} opens a database. A file of SQLite is lost unless it is in one of "volumes". For a server, add a service with "database"`,
    )
  }
  connectServer(proposal, draft, app, 'keyValue')
  if (!hasDatabase || !migrates || /"release"\s*:/.test(sourceText(folder, 'manifest.json'))) return
  if (framework?.migratesAtStart || MIGRATES.test(keys.command ?? image?.startup ?? app.startup))
    draft.singleReason ??= 'it migrates its database when it starts'
  else if (!migration || 'advice' in migration)
    warnings.add(
      `no migration was found for ${key}. ${migration?.advice ?? 'Unless the app creates its own tables, set "release"'}`,
    )
  // An image often lacks the development packages of Node.js.
  else if (image && !/^(ruby|php|python3) /.test(migration.command))
    warnings.add(`unless the image of ${key} migrates when it starts, set "release" to run: ${migration.command}`)
  else {
    keys.release = migration.command
    guesses.add(`The migration runs before each new version of ${key} starts: ${migration.command}`)
  }
}

function completeBuild(proposal: Proposal, draft: Draft, { scripts, framework, followsNewestNode }: AppFacts): void {
  const { build, secrets = {}, path = '.' } = draft.keys
  if (!build || isContainer(draft)) return
  proposal.guesses.add('A node installs the packages and runs the build')
  if (followsNewestNode) proposal.unpinned.add(path)
  if ('heroku-postbuild' in scripts && !framework?.migration) addToBuild(draft, { command: 'npm run heroku-postbuild' })
  if (MIGRATES.test(scripts['build'] ?? ''))
    proposal.warnings.add(
      'the build script migrates the database, which a build cannot reach. Leave that step to "release"',
    )
  const generated = Object.keys(secrets).filter((name) => typeof secrets[name] === 'object')
  if (framework?.loadsInBuild && generated.length > 0)
    addToBuild(draft, { secrets: generated.slice(0, BUILD_SECRETS_MAX) })
}

async function describeImage(
  { guesses, warnings, unpinned }: Proposal,
  draft: Draft,
  app: AppFacts,
  folder: string,
): Promise<void> {
  const { key, keys } = draft
  const isGenerated = keys.build && !isContainer(draft) && !draft.isSite && keys.container === undefined
  const language = isGenerated ? languageOf(folder, keys.command) : undefined
  if (language === undefined) return
  // An image's default version of Node.js never changes.
  unpinned.delete(keys.path ?? '.')
  guesses.add(`On nodes with Docker, ${key} runs in a container with a generated Dockerfile`)
  const settings = { variables: Object.keys(keys.env ?? {}), secrets: [], volumes: [], start: keys.command }
  const { notes } = await generateDockerfile(folder, language, settings).catch((error: unknown) => ({
    notes: [`Warning: ${messageOf(error)}`],
  }))
  for (const note of notes)
    if (note.startsWith('Warning: ')) warnings.add(note.replace('Warning: ', ''))
    else guesses.add(note)
  const choosesPort = language === 'go' || (language === 'java' && !app.framework)
  if (choosesPort && draft.hosts && !app.variables.read.has('PORT') && !(keys.command ?? app.startup).includes('PORT'))
    warnings.add(
      `no code was found that reads PORT. ${key} must listen on all addresses, on port 8080 unless you set "port"`,
    )
}

function chooseCount({ guesses }: Proposal, { key, keys, singleReason }: Draft, folder: string): void {
  if (keys.count !== undefined) return
  const reason = singleReason ?? (keys.volumes ? 'it stores files' : singleInstanceReason(folder))
  if (reason === undefined) keys.count = 2
  guesses.add(
    reason === undefined
      ? `${key} runs 2 instances, so that it survives the loss of a machine. Remove "count" if it keeps sessions or other state in memory or in files`
      : `${key} runs 1 instance, because ${reason}`,
  )
}

function nameGaps(
  { guesses, warnings }: Proposal,
  main: Draft,
  { framework, dependencies, variables: { example, read, required } }: AppFacts,
): void {
  for (const warning of framework?.warnings ?? []) warnings.add(warning)
  for (const [pattern, advice] of OTHER_NEEDS) {
    const name = dependencies.find((each) => pattern.test(each))
    if (name !== undefined) warnings.add(`${main.key} depends on ${name}. ${advice}`)
  }
  const missing = [...required].filter((name) => !isSet(main, name) && !/^(PORT|HOST|HOME|PATH)$/.test(name))
  if (missing.length > 0)
    warnings.add(
      `the code has no default for these variables. Set those that it reads in production: ${cutText(missing.join(', '), NAMES_CHARACTERS_MAX)}`,
    )
  const unset = (example?.names ?? [...read]).filter(
    (name) => !isSet(main, name) && !/^(PORT|HOST|NODE_ENV)$/.test(name),
  )
  if (unset.length > 0)
    guesses.add(
      `${example?.file ?? 'The code'} also has these variables. Set those that ${main.key} needs: ${cutText(unset.join(', '), NAMES_CHARACTERS_MAX)}`,
    )
}
