import { existsSync } from 'node:fs'
import { join, posix } from 'node:path'
import { messageOf } from '../../base/errors.ts'
import { appFacts, type AppFacts } from '../../builds/detect/app-facts.ts'
import { generateDockerfile, languageOf } from '../../builds/languages/generate-dockerfile.ts'
import { imageLayout, type ImageLayout, installsOnOldDebian } from '../../builds/detect/image-layout.ts'
import { hangingPgVersion } from '../../builds/detect/dated-packages.ts'
import { MIGRATES, onlyMigrates } from '../../builds/detect/migrations.ts'
import { usesSdk } from '../../builds/detect/detect-service.ts'
import { frameworkName } from '../../builds/detect/frameworks.ts'
import { otherLanguageOf } from '../../builds/detect/other-languages.ts'
import { RUNTIMES } from '../../builds/detect/runtime-pins.ts'
import { names, text as sourceText } from '../../builds/detect/project.ts'
import { HOME_PATH } from '../../service/index.ts'
import { hostPlaceholder } from '../project/host-placeholder.ts'
import { addBuildSecrets, BUILD_SECRETS_MAX, proposeInlinedVariables } from './build-secrets.ts'
import { addImageVolumes } from './fit-cluster.ts'
import { withoutServerNeeds } from './frontends/connect-frontends.ts'
import {
  addToBuild,
  addVariables,
  addVolume,
  type Draft,
  fixWith,
  isContainer,
  isSet,
  type Proposal,
  untilSet,
} from './proposal.ts'
import { clientSteps } from './frontends/client-steps.ts'
import { moveToDirectory } from './from-declarations.ts'
import { proposeCount } from './propose-count.ts'
import { connectDatabases } from './propose-databases.ts'
import { proposeGo } from './propose-go.ts'
import { proposeImagePort, proposeOwnPort, proposeProcfilePort } from './propose-port.ts'
import { proposeQuestions } from './propose-questions.ts'
import { proposeVariables } from './propose-variables.ts'
import { proposePython } from './propose-python.ts'
import { proposeBucket } from './propose-bucket.ts'

/** Packages that need something which p2p init does not provide. */
const OTHER_NEEDS: readonly [RegExp, advice: string, isOptional?: true][] = [
  [
    /^@(vercel\/(postgres|kv|blob)|neondatabase\/serverless|planetscale\/database|upstash\/redis)$/,
    "It works only with its provider's service. Pass that service's credentials, or change to an ordinary driver",
  ],
  [
    /^(.*elasticsearch|opensearch-py|searchkick|amqplib|pika|kafkajs|.*-starter-amqp|spring-kafka|dalli|pymemcache|mssql|mssql-jdbc|ojdbc\d+)$/,
    'If it needs that server, add it as a service with "image"',
    true,
  ],
  [/^(whenever|django-crontab)$/, 'Add its jobs as services with "cron"'],
  [/^(puppeteer|playwright)$/, 'Its browser needs a Dockerfile'],
  [
    /^@sveltejs\/adapter-(vercel|netlify|cloudflare)$|^@astrojs\/(vercel|netlify|cloudflare)$/,
    'Build it with the adapter for Node.js instead',
  ],
]

const UPLOADERS =
  /^(multer|formidable|express-fileupload|carrierwave|paperclip|shrine|flask-(re)?uploads?(ed)?|payload)$/

/** Adds what the frameworks and drivers of the services need, without changing what the project's own files have said. */
export async function completeServices(proposal: Proposal): Promise<void> {
  for (const [path, drafts] of Map.groupBy(proposal.drafts, ({ keys }) => keys.path)) {
    if (path === undefined) continue
    const folder = join(proposal.folder, path)
    if (!existsSync(folder)) {
      proposal.warn(`the folder ${path} does not exist. Correct "path"`, untilSet(drafts[0] as Draft, 'path'))
      continue
    }
    const facts = await appFacts(folder)
    const app = drafts.every(({ frontend }) => frontend === 'static') ? withoutServerNeeds(facts) : facts
    const main = drafts.find(({ hosts, isSite }) => hosts && !isSite) ?? (drafts[0] as Draft)
    if (main.hosts && !main.isSite && drafts.length === 1) drafts.push(...addWorkers(proposal, main, app, folder))
    const host = main.hosts && hostPlaceholder(main.key)
    for (const draft of drafts) {
      if (!draft.isSite) {
        const image = draft.dockerfile === undefined ? undefined : imageLayout(folder, draft.dockerfile)
        const own = Object.entries(app.framework?.env ?? {}).filter(([name]) => !image?.variables.has(name))
        addVariables(draft, Object.fromEntries(own))
        addVolumes(proposal, draft, app, image)
        proposeGo(proposal, draft, app, image)
        proposePython({ proposal, draft, app, image, host })
        if (image) checkImage(proposal, draft, image, folder)
        if (image && draft.hosts) proposeImagePort(proposal, draft, app, image)
        const hasDatabase = connectDatabases(proposal, draft, app, image)
        if (draft === main) {
          addImageVolumes(proposal, draft, app)
          addDataVolume(proposal, draft, app, hasDatabase)
        }
        proposeBucket(proposal, draft, app)
        proposeVariables(proposal, draft, app, host)
        const isMigrated =
          drafts.some(({ keys }) => keys.release) || /"release"\s*:/.test(sourceText(folder, 'manifest.json'))
        if (hasDatabase && draft === main && !isMigrated) addMigration(proposal, draft, app, image)
      }
      completeBuild(proposal, draft, app)
      proposeInlinedVariables(proposal, draft, app.inlinedVariables)
      moveToDirectory(draft)
      if (draft.hosts) proposeCount(proposal, draft, app, folder)
    }
    proposeProcfilePort(proposal, main, folder)
    await describeImage(proposal, main, app, folder)
    nameFramework(proposal, main, app, folder)
    checkSettings(proposal, main, folder)
    if (!isContainer(main)) checkNodePackages(proposal, main, app, folder)
    nameGaps(proposal, main, app)
  }
}

function checkImage({ checks, warnings }: Proposal, { dockerfile }: Draft, image: ImageLayout, folder: string): void {
  if (installsOnOldDebian(image))
    warnings.add(
      `${dockerfile} will probably fail to install packages, because ${image.base} has a Debian that is no longer maintained. Use a newer image`,
    )
  const [, listed = ''] = /\bpip3? install.* -r (?:\.?\/)?(\S+)/.exec(image.steps) ?? []
  if (listed !== 'requirements.txt' && [listed, 'requirements.txt'].every((file) => sourceText(folder, file) !== ''))
    checks.add(
      `${dockerfile} installs ${listed}, but these guesses follow requirements.txt. Check that it has the same database drivers`,
    )
}

function addWorkers(proposal: Proposal, main: Draft, { framework }: AppFacts, folder: string): Draft[] {
  const image = main.dockerfile === undefined ? undefined : imageLayout(folder, main.dockerfile)
  const kinds = [
    ['worker', 'background jobs', framework?.worker],
    ['scheduler', 'periodic jobs', framework?.scheduler],
  ] as const
  return kinds.flatMap(([key, jobs, command]) => {
    if (command === undefined) return []
    if (isContainer(main) && !(image && runsOnlyServer(image) && !command.includes('--workdir'))) {
      proposal.warnings.add(`unless the image runs the ${jobs}, add a service with "command: ${command}"`)
      return []
    }
    const { path, build, container, grant, env, secrets, volumes } = structuredClone(main.keys)
    proposal.guesses.add(`A ${key} runs the ${jobs} of ${framework?.name}: ${command}`)
    return proposal.add(
      key,
      { path, build, container, grant, env, secrets, volumes, command },
      { dockerfile: main.dockerfile, rootDockerfile: main.rootDockerfile, directory: main.directory },
    )
  })
}

/** Whether an image starts nothing but a web server, and runs any other command in its place. */
function runsOnlyServer({ startup, hasEntryPoint }: ImageLayout): boolean {
  return (
    /\b(rails s|puma|gunicorn|uvicorn|daphne|apache2-foreground)/.test(startup) &&
    !/supervisor|foreman|sidekiq|celery|\/activate\b|\b(poetry|pipenv|uv) run | &(?!&)/.test(startup) &&
    (!hasEntryPoint || /\$\{?@/.test(startup))
  )
}

function addVolumes(proposal: Proposal, draft: Draft, app: AppFacts, image: ImageLayout | undefined): void {
  const { guesses } = proposal
  const { framework, signs } = app
  const uploads = signs.uploads?.file.endsWith('.py') ? undefined : signs.uploads
  const folders = framework?.volumes ?? (uploads && !app.holdsCode(uploads.value) ? { uploads: uploads.value } : {})
  const isKnown = framework?.volumes !== undefined
  const owner = isKnown ? framework.name : uploads?.file
  for (const [name, path] of Object.entries(folders)) {
    if (draft.keys.volumes?.some((each) => each.startsWith(`${name}:`) || each.endsWith(path))) continue
    if (image && (image.directory === undefined || path === HOME_PATH))
      proposal.warn(
        `${owner} ${isKnown ? 'saves' : 'seems to save'} files in ${path}. Add "volumes: [${name}:/PATH]", with that folder's path in the image`,
        { ...untilSet(draft, 'volumes'), isFatal: isKnown },
      )
    else
      guesses.add(
        `${owner} keeps the files that its users save in the volume ${addVolume(draft, name, path, image?.directory)}`,
      )
  }
}

function addDataVolume(
  proposal: Proposal,
  draft: Draft,
  { dataFolder, signs, holdsCode }: AppFacts,
  hasDatabase: boolean,
): void {
  const { guesses } = proposal
  if (isContainer(draft) || draft.keys.volumes || !signs.writesFiles) return
  if (dataFolder === undefined || holdsCode(dataFolder)) return
  if (hasDatabase)
    proposal.warn(
      `the code names the data folder ${dataFolder}. Unless ${draft.key} saves everything in its database, add "volumes: [data:${dataFolder}]"`,
      fixWith(draft, 'Add the volume', { path: ['volumes'], add: `data:${dataFolder}` }),
    )
  else
    guesses.add(
      `${draft.key} gets the volume ${addVolume(draft, 'data', dataFolder)}, because its code names that folder and git ignores it`,
    )
}

function addMigration(proposal: Proposal, draft: Draft, app: AppFacts, image: ImageLayout | undefined): void {
  const { guesses } = proposal
  const { key, keys } = draft
  const { framework, migration, signs } = app
  const startup = keys.command ?? image?.startup ?? app.startup
  const ofImage = image && migration && 'command' in migration ? commandInImage(migration.command, image) : undefined
  if (framework?.migratesAtStart || MIGRATES.test(startup))
    draft.singleReason ??= 'it migrates its database when it starts'
  else if (!migration && signs.createsTables) {
    draft.singleReason ??= 'it may create its tables when it starts'
    proposal.summary.add(
      `${key} has no migration, because ${signs.createsTables.file} seems to create the tables. Unless that runs when the app starts, set "release"`,
    )
  } else if (!migration || 'advice' in migration)
    proposal.warn(
      `no migration was found for ${key}. ${migration?.advice ?? 'Unless the app creates its own tables, set "release"'}`,
      untilSet(draft, 'release'),
    )
  else if (image && ofImage === undefined)
    proposal.warn(
      `unless the image of ${key} migrates when it starts, set "release" to run: ${migration.command}`,
      fixWith(draft, 'Run the migration', { path: ['release'], set: migration.command }),
    )
  else {
    keys.release = ofImage ?? migration.command
    guesses.add(`The migration runs before each new version of ${key} starts: ${keys.release}`)
    const { lacksProduction } = migration
    if (lacksProduction !== undefined)
      guesses.add(`The migration uses the settings for development, because ${lacksProduction} has none for production`)
  }
}

/** Returns undefined if the image may lack the command, as it often lacks the development packages of Node.js. */
function commandInImage(written: string, { startup, steps, directory }: ImageLayout): string | undefined {
  // The image may already be in the subfolder with manage.py.
  const command = written.replace(` ${posix.basename(directory ?? '')}/manage.py`, ' manage.py')
  if (/\/activate\b|venv\/bin\//.test(startup)) return undefined
  if (command.startsWith('bin/')) return directory && posix.join(directory, command)
  if (/^(ruby|bundle|php|python3) /.test(command))
    return (/\b(poetry|pipenv|uv|pdm) run /.exec(startup)?.[0] ?? '') + command
  const hasAllPackages =
    /\b(npm (ci|i|install)|yarn|pnpm i\w*)\b/.test(steps) && !/--(omit|only|prod)|prune/.test(steps)
  return hasAllPackages && /^[\w-]+ [^&|;(]*$/.test(command)
    ? command.replace(/^(?!(node|npx|npm) )/, 'npx ')
    : undefined
}

function completeBuild(proposal: Proposal, draft: Draft, app: AppFacts): void {
  const { scripts, framework, followsNewestNode, datedPackage } = app
  const { build, secrets = {}, path = '.', command } = draft.keys
  if (!build || isContainer(draft)) return
  proposal.guesses.add('A node installs the packages and runs the build')
  if (followsNewestNode) proposal.unpinned.set(path, datedPackage)
  const line = buildCommand(proposal, draft, app)
  if (line !== undefined) addToBuild(draft, { command: line })
  if (framework?.buildEnv) addToBuild(draft, { env: framework.buildEnv })
  if (
    MIGRATES.test(
      `${line === undefined || / run build( |$)/.test(line) ? scripts['build'] : ''} ${scripts['postinstall']}`,
    )
  )
    proposal.warn(
      'the build script migrates the database, which a build cannot reach. Leave that step to "release"',
      untilSet(draft, 'build'),
    )
  // godotenv fails without its file, although the variables are set.
  if (app.signs.needsEnvFile?.value === 'godotenv' && !app.runtimes.includes('node')) {
    addToBuild(draft, { install: 'touch .env' })
    proposal.guesses.add(`The build creates an empty .env, because ${app.signs.needsEnvFile.file} insists on one`)
  }
  if (
    !draft.isSite &&
    /collectstatic|assets:precompile|run build\b/.test(command ?? app.startup) &&
    !languageOf(join(proposal.folder, path), command)
  )
    proposal.warn(
      `${draft.key} builds files when it starts, which delays every restart. Set "command" without that step`,
      untilSet(draft, 'command'),
    )
  const generated = Object.keys(secrets).filter((name) => typeof secrets[name] === 'object')
  if (framework?.loadsInBuild && generated.length > 0)
    addBuildSecrets(draft, generated.slice(0, Math.max(0, BUILD_SECRETS_MAX - proposal.buildSecrets.size)))
}

/** Returns a command for a build that detection would leave incomplete. It replaces all detected steps. */
function buildCommand(proposal: Proposal, draft: Draft, app: AppFacts): string | undefined {
  const { framework, runtimes, scripts, packageManager } = app
  const compiles = runtimes.includes('go') || runtimes.includes('java')
  if (framework?.build !== undefined)
    return `${'build' in scripts && !compiles ? `${packageManager} run build && ` : ''}${framework.build}`
  return runtimes.includes('node') && !compiles && !framework?.migration ? nodeBuild(proposal, draft, app) : undefined
}

/** Returns a build command if the script "build" would leave something out. */
function nodeBuild(
  { folder }: Proposal,
  { keys: { path = '.' }, buildSteps = [] }: Draft,
  app: AppFacts,
): string | undefined {
  const { scripts, packageManager, prismaProvider, signs } = app
  const own = ['heroku-postbuild', 'build'].find(
    (name) => name in scripts && (name === 'build' || !onlyMigrates(scripts[name] ?? '')),
  )
  const existing = [own ?? '', 'prebuild', 'postinstall'].map((name) => scripts[name]).join('\n')
  const before = [
    ...(prismaProvider !== undefined && !/generate/.test(existing) ? ['npx prisma generate'] : []),
    ...clientSteps(join(folder, path), signs.servedFolder?.value, existing),
  ]
  // A build cannot reach the database.
  const steps = (scripts[own ?? '']?.split(' && ') ?? []).flatMap(
    (step) =>
      /^(?:run-s|npm-run-all)((?: \w[\w:-]*)+)$/
        .exec(step)?.[1]
        ?.trim()
        .split(' ')
        .map((name) => `${packageManager} run ${name}`) ?? step,
  )
  const kept = steps.filter((step) => !MIGRATES.test(step))
  const isSplit = kept.length > 0 && kept.length < steps.length && !/[("'|;=]|\bcd /.test(steps.join(' '))
  // A workspace's other packages would no longer be built first.
  const isUsual = app.isInWorkspace || (before.length === 0 && !isSplit)
  if (isUsual && own !== 'heroku-postbuild' && buildSteps.length === 0) return undefined
  const main = isSplit ? kept : own === undefined ? [] : [`${packageManager} run ${own}`]
  const all = [...before, ...main, ...buildSteps].map((step) =>
    step.replace(/^(?!\(|(npm|npx|yarn|pnpm|bun|node) )/, 'npx '),
  )
  return [...new Set(all)].join(' && ')
}

async function describeImage(proposal: Proposal, draft: Draft, app: AppFacts, folder: string): Promise<void> {
  const { guesses, checks, unpinned } = proposal
  const { key, keys } = draft
  if (isContainer(draft) || draft.isSite) return
  const language = keys.build && keys.container === undefined ? languageOf(folder, keys.command) : undefined
  if (language === undefined) {
    const { writesFiles } = app.signs
    if (draft.hosts && app.runtimes.includes('node')) proposeOwnPort(proposal, draft, app, false)
    if (writesFiles && !keys.volumes && app.runtimes.includes('node'))
      checks.add(
        `${writesFiles.file} writes files, but the app's folder does not keep them. If it does so in production, add their folder to "volumes"`,
      )
    return
  }
  // An image's default version of Node.js never changes.
  unpinned.delete(keys.path ?? '.')
  guesses.add(`On nodes with Docker, ${key} runs in a container with a generated Dockerfile`)
  const settings = { variables: Object.keys(keys.env ?? {}), secrets: [], volumes: [], start: keys.command }
  const { notes } = await generateDockerfile(folder, language, settings).catch((error: unknown) => ({
    notes: [`Warning: ${messageOf(error)}`],
  }))
  // Without an engine, the app gets neither the versions nor the start command of the image.
  const isOfImage = (note: string): boolean => note.startsWith('Using ') || note.startsWith('Start command: ')
  const applies = (note: string): boolean => proposal.nodes?.hasEngine !== false || !isOfImage(note)
  for (const note of notes.filter(applies)) proposal.addNote(note)
  const choosesPort =
    language === 'go' ||
    (language === 'java' && !app.framework) ||
    /^python3? (?!-|manage)/.test(keys.command ?? app.startup)
  if (choosesPort && draft.hosts) proposeOwnPort(proposal, draft, app, true)
}

function nameFramework({ summary }: Proposal, draft: Draft, app: AppFacts, folder: string): void {
  const known =
    draft.isSite || draft.buildsSite || draft.frontend === 'static' ? 'a static site' : frameworkName(folder)
  const runtime = app.runtimes.find((each) => each !== 'node') ?? app.runtimes[0]
  const language = otherLanguageOf(folder)?.title ?? (runtime && RUNTIMES[runtime].title)
  const tool = draft.rootDockerfile ?? draft.dockerfile ?? (app.packageManager === 'bun' ? 'Bun' : undefined)
  draft.title = `${known ?? language ?? 'an app'}${tool === undefined ? '' : `, built with ${tool}`}`
  if (known === undefined && !usesSdk(folder))
    summary.add(
      `The framework of ${draft.key} is unknown, so the file may lack its database, variables, volumes or workers`,
    )
}

/** Looks through files of settings, which the patterns for code do not cover. */
function checkSettings(proposal: Proposal, main: Draft, folder: string): void {
  const { warnings } = proposal
  const files = ['.', 'config', 'configs', 'conf', 'docker'].flatMap((path) =>
    names(folder, path).map((name) => posix.join(path, name)),
  )
  for (const file of files.filter(
    (path) => /^conf.*\.(ya?ml|toml)$/.test(path) && !/test|dev|ample|secrets/.test(path),
  )) {
    const name =
      /^[ \t]*((?:jwt|session|signing|secret)[\w-]*?(?:key|secret)|secret) *[:=] *["']?[\w+/=-]{6,}["']? *$/im.exec(
        sourceText(folder, file),
      )?.[1]
    if (name !== undefined)
      proposal.warn(
        `${file} seems to have a value for ${name}, which is in the repository. Give the app its own under "secrets"`,
        untilSet(main, 'secrets'),
      )
  }
  for (const file of isContainer(main) ? [] : files.filter((path) => path.endsWith('uwsgi.ini'))) {
    const commands = sourceText(folder, file).match(/(?<=^attach-daemon *= *)\S.*/gm)
    if (commands)
      warnings.add(`${file} starts other processes. Add a service for each that you need: ${commands.join('; ')}`)
  }
}

function checkNodePackages(proposal: Proposal, main: Draft, app: AppFacts, folder: string): void {
  const { warnings } = proposal
  const pg = app.dependencies.includes('pg') ? hangingPgVersion(folder) : undefined
  if (pg !== undefined)
    proposal.warn(
      `${main.key} depends on pg ${pg}, which never connects on Node.js 14 or later. Run: ${app.packageManager} add pg@8`,
      { isFatal: true },
    )
  const file = main.buildsSite && names(folder, '.').find((name) => name.startsWith('vite.config.'))
  if (!file || app.scripts['build']?.includes('--base')) return
  const [, base] = /(?:^|[{,])[ \t]*base: *["']((?:https?:|\/)[^"']+)["']/m.exec(sourceText(folder, file)) ?? []
  if (base !== undefined)
    warnings.add(`${file} makes the site load its scripts from ${base}. Unless you serve them there, set "base" to "/"`)
}

function nameGaps(proposal: Proposal, main: Draft, app: AppFacts): void {
  const { checks, warnings } = proposal
  const { framework, dependencies, signs } = app
  for (const warning of framework?.warnings ?? []) warnings.add(warning)
  if (framework?.isInternal) {
    main.isInternal = true
    checks.add(
      `${main.key} gets no host, because it hands out settings without a login. Let other services reach it through "uses"`,
    )
  }
  if (framework?.startProblem !== undefined && main.keys.command === undefined && !isContainer(main))
    proposal.warn(framework.startProblem, { ...untilSet(main, 'command'), isFatal: true })
  for (const check of framework?.checks ?? []) checks.add(check)
  const foreign = isContainer(main) ? undefined : otherLanguageOf(join(proposal.folder, main.keys.path ?? '.'))
  if (foreign) warnings.add(`no build uses ${foreign.file}. If the server uses ${foreign.title}, add a Dockerfile`)
  for (const [pattern, advice, isOptional] of OTHER_NEEDS) {
    const name = dependencies.find((each) => pattern.test(each))
    if (name !== undefined) (isOptional ? checks : warnings).add(`${main.key} depends on ${name}. ${advice}`)
  }
  const uploader = dependencies.find((each) => UPLOADERS.test(each))
  if (uploader !== undefined && !main.keys.s3 && !main.keys.volumes?.some((each) => each.includes('uploads')))
    proposal.warn(
      `${main.key} depends on ${uploader}. If it saves uploads to a folder, add that to "volumes"`,
      untilSet(main, 'volumes'),
    )
  if (signs.absolutePath && !isContainer(main))
    checks.add(
      `${signs.absolutePath.file} seems to use ${signs.absolutePath.value}, which the service does not have. Use a folder from "volumes" instead`,
    )
  const isEnvCreated = JSON.stringify(main.keys.build ?? '').includes('touch .env')
  if (signs.needsEnvFile && !isEnvCreated && app.variables.exampleFile !== '.env')
    warnings.add(
      `${signs.needsEnvFile.file} may fail without a file .env, which is not deployed. Make that file optional`,
    )
  if (signs.emptiesTables)
    warnings.add(`${signs.emptiesTables.file} may empty the database at every start. Remove "force: true"`)
  if (signs.platform && !isSet(main, signs.platform.value))
    proposal.warn(
      `${signs.platform.file} seems to use ${signs.platform.value} to recognise another platform. If it needs that variable to use its settings for production, set it`,
      fixWith(main, `Set ${signs.platform.value}`, {
        path: ['env', signs.platform.value],
        set: signs.platform.value.endsWith('HOSTNAME') ? hostPlaceholder(main.key) : 'true',
      }),
    )
  proposeQuestions(proposal, main, app)
}
