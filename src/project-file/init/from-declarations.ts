/* Starts each app as its Dockerfile and its Compose file declare, even where neither is deployed. */
import { join, posix } from 'node:path'
import { shellWord } from '../../base/text/shell-words.ts'
import { looksLikeSecret } from '../../base/text/variables.ts'
import { appFacts } from '../../builds/detect/app-facts.ts'
import { dockerfileOf, usesSdk } from '../../builds/detect/detect-service.ts'
import { frameworkName } from '../../builds/detect/frameworks.ts'
import {
  BUILD_OUTPUT,
  DEVELOPMENT_SERVER,
  type CopiedFolder,
  type ImageLayout,
  imageLayout,
} from '../../builds/detect/image-layout.ts'
import { MIGRATES } from '../../builds/detect/migrations.ts'
import { nodeStart } from '../../builds/detect/node-start.ts'
import { expandScript, procfileOf } from '../../builds/detect/procfile.ts'
import { has, text as sourceText } from '../../builds/detect/project.ts'
import { mainScript } from '../../builds/detect/python-apps.ts'
import { runtimesOf } from '../../builds/detect/runtime-pins.ts'
import { languageOf, withExec } from '../../builds/languages/generate-dockerfile.ts'
import { startLine } from '../../builds/languages/start-line.ts'
import { hasBuildScript } from '../../builds/tool/buildable.ts'
import { escapePlaceholders } from '../../runtime/index.ts'
import { type DeclaredService, servicesBuilding } from './compose-evidence.ts'
import { mayBeWorker } from './declared-workers.ts'
import {
  type ContainerFiles,
  entryFile,
  type ProgramLine,
  programLine,
  programPath,
  startDirectory,
  withOwnPort,
} from './program-line.ts'
import { addVariables, type Draft, isContainer, type Proposal, untilSet } from './proposal.ts'

/** The variables of an image by which a command finds the app's code. */
const LOCATORS = ['PYTHONPATH', 'FLASK_APP']

/** What the repository declares about one of its apps. */
interface DeclaredApp {
  proposal: Proposal
  draft: Draft
  /** The app's folder on this machine. */
  folder: string
  /** The path of its Dockerfile in the repository, and what that says. */
  dockerfile: string
  image: ImageLayout
  context: string
  /** The Compose services that are built from it: its server, and the others. */
  server: DeclaredService | undefined
  others: DeclaredService[]
}

/** @param areHostsGuessed false if another platform's file says which services have visitors */
export async function applyDeclarations(proposal: Proposal, areHostsGuessed: boolean): Promise<void> {
  for (const [path, drafts] of Map.groupBy(proposal.drafts, ({ keys }) => keys.path)) {
    const draft = drafts.find(({ hosts, isSite }) => hosts && !isSite)
    if (path === undefined || !draft) continue

    const app = declaredApp(proposal, draft, path)
    if (usesSdk(app.folder) || sourceText(app.folder, 'manifest.json').includes('"exec"')) continue

    if (areHostsGuessed && !draft.isUnrecognised && (await isComposeWorker(app))) removeHost(app)
    if (!isContainer(draft)) startAsDeclared(app)
    // A Procfile or another platform's file lists the processes for production.
    if (drafts.length === 1) for (const service of app.others) addWorker(app, service)
    if (draft.isUnrecognised) await completeUnrecognised(app)
  }
}

/** Whether nothing in the Compose file lets a request reach the app. */
async function isComposeWorker({ proposal, draft, folder, image, server }: DeclaredApp): Promise<boolean> {
  if (!server || server.hasPorts || server.mayBeReached || proposal.compose?.hasProxy) return false

  return !draft.buildsSite && !procfileOf(folder).has('web') && mayBeWorker(folder, image)
}

function removeHost({ proposal, draft }: DeclaredApp): void {
  draft.hosts = undefined
  if (draft.key === 'web' && !proposal.drafts.some(({ key }) => key === 'worker')) draft.key = 'worker'
  draft.comment = draft.comment?.replace('web', draft.key)
  proposal.summary.add(
    `${draft.key} gets no host, because it does not seem to listen on a port. If it does, add "hosts"`,
  )
}

function declaredApp(proposal: Proposal, draft: Draft, path: string): DeclaredApp {
  const folder = join(proposal.folder, path)
  const services = servicesBuilding(proposal.folder, proposal.compose, path)
  const lasting = services.filter(({ isOneOff }) => !isOneOff)
  const server =
    lasting.find(({ hasPorts }) => hasPorts) ?? lasting.find(({ command }) => command === undefined) ?? lasting[0]

  const own = dockerfileOf(folder)
  const ofCompose = server?.build && posix.join(server.build.context, server.build.dockerfile)
  const dockerfile = own === undefined && ofCompose !== undefined ? ofCompose : posix.join(path, own ?? 'Dockerfile')
  const context = (dockerfile === ofCompose ? server?.build?.context : undefined) ?? path
  const image = imageLayout(join(proposal.folder, context), posix.relative(context, dockerfile))

  const others = services.filter((each) => each !== server)
  return { proposal, draft, folder, dockerfile, image, context, server, others }
}

function filesOf({ draft, folder, image, context }: DeclaredApp, service: DeclaredService | undefined): ContainerFiles {
  const path = draft.keys.path ?? '.'
  const copied = image.copiedPaths.map(([source, place]): CopiedFolder => [posix.join(context, source), place])

  const copiedPaths = [...copied, ...(service?.mounts ?? [])].flatMap(([source, place]): CopiedFolder[] => {
    const inside = posix.relative(path, source) || '.'
    if (!inside.startsWith('..')) return [[inside, place]]

    const below = posix.relative(source, path)
    return below.startsWith('..') ? [] : [['.', posix.join(place, below)]]
  })
  return { folder, copiedPaths, workingDirectory: service?.directory ?? image.directory ?? '/' }
}

/** Joins a command with its entry point. A script in front of a command only prepares the container, so it is left out. */
function containerLine({ image }: DeclaredApp, service?: DeclaredService): string {
  const entryPoint = service?.entryPoint ?? image.entryPoint ?? ''
  const command = service?.command ?? (service?.entryPoint === undefined ? image.command : undefined) ?? ''

  const isScript = entryPoint.includes('.sh') || entryPoint.includes('entrypoint')
  if (isScript && command === '' && image.startup.includes('"$@"')) return ''
  return isScript && command !== '' && !command.startsWith('-') ? command : `${entryPoint} ${command}`.trim()
}

function startAsDeclared(app: DeclaredApp): void {
  const { proposal, draft, folder, dockerfile, server } = app
  const isDetected = !draft.isUnrecognised && proposal.commandWarnings(draft).length === 0
  // The builds of the other languages do not put their programs where a Dockerfile does.
  const isInterpreted = runtimesOf(folder).every((each) => ['node', 'python', 'ruby'].includes(each))
  if (!isInterpreted || (isDetected && proposal.nodes?.hasEngine !== false)) return

  const isGuessed = draft.keys.command === undefined || draft.keys.command === nodeStart(folder).command
  if (!isGuessed || procfileOf(folder).has('web')) return

  const files = filesOf(app, server)
  const declarations = declaredLines(app, isDetected)
  const directory = startDirectory(files)
  for (const { origin, line } of declarations) {
    const found = programLine(files, line)
    if (!found || !canStart(app, join(folder, directory), found, isDetected)) continue

    useCommand(app, files, withOwnPort(found.line), `as ${origin} declares`)
    addImageVariables(app, found)
    return
  }

  const detected = directory === '.' ? undefined : startLine(join(folder, directory), 'python')
  if (detected !== undefined) useCommand(app, files, detected, `in the working directory that ${dockerfile} declares`)

  const [unused] = declarations
  if (unused && !draft.buildsSite && !unused.line.endsWith(' start'))
    proposal.checks.add(`the command in ${unused.origin} is not used. If ${draft.key} needs it, adapt it as "command"`)
}

/** Lists the commands of an app's server, the best first. One from a Compose file for development is a last resort. */
function declaredLines(app: DeclaredApp, isDetected: boolean): { origin: string | undefined; line: string }[] {
  const { proposal, dockerfile, server } = app
  const hasOwnLine = (server?.command ?? server?.entryPoint) !== undefined
  const ofCompose = { origin: proposal.compose?.file, line: hasOwnLine ? containerLine(app, server) : '' }
  const ofImage = { origin: dockerfile, line: containerLine(app) }

  const ordered = server?.isForDevelopment ? [ofImage, ...(isDetected ? [] : [ofCompose])] : [ofCompose, ofImage]
  return ordered.filter(({ line }) => line !== '')
}

/** Whether a declared command will find its file, and its port. Otherwise what was detected is the better start. */
function canStart(
  { folder }: DeclaredApp,
  directory: string,
  { line, scripts }: ProgramLine,
  isDetected: boolean,
): boolean {
  const script = expandScript(directory, line)
  if (DEVELOPMENT_SERVER.test(script)) return false

  const file = entryFile(line)
  const exists = file !== undefined && [file, `${file}.js`].some((each) => has(directory, each))
  if (!isDetected) return file === undefined || exists || (hasBuildScript(folder) && BUILD_OUTPUT.test(file))

  // Detection knows what the server of a framework's build needs, and runs the start script itself.
  if (languageOf(folder) === undefined) return exists && !BUILD_OUTPUT.test(file) && !file.startsWith('.output')
  if (file !== undefined) return exists && sourceText(directory, file).includes('PORT')
  return `${withOwnPort(line)} ${scripts}`.includes('PORT')
}

function useCommand(app: DeclaredApp, files: ContainerFiles, line: string, reason: string): void {
  const { proposal, draft } = app
  const directory = startDirectory(files)

  proposal.setCommand(draft, commandIn(app, files, line))
  draft.directory = directory === '.' ? undefined : directory
  draft.buildsSite = false
  draft.comment = `${draft.key} starts ${reason}`
}

/** Takes over the image's variables that its command names, and its choice of Django's settings. */
function addImageVariables({ draft, image }: DeclaredApp, { line, scripts }: ProgramLine): void {
  const isNamed = (name: string): boolean => [`$${name}`, `\${${name}`].some((each) => (line + scripts).includes(each))

  for (const [name, value] of image.variables) {
    const isUsable = !['PORT', 'HOST'].includes(name) && !value.startsWith('/') && !looksLikeSecret(name, value)
    if (isUsable && (isNamed(name) || name === 'DJANGO_SETTINGS_MODULE'))
      addVariables(draft, { [name]: escapePlaceholders(value) })
  }
}

/** Gives a command the working directory and the search paths that it has in its container. */
function commandIn({ image }: DeclaredApp, files: ContainerFiles, line: string): string {
  const directory = startDirectory(files)
  const local = (path: string): string => (path.startsWith('/') ? (programPath(files, path) ?? '') : path)

  const assignments = [...image.variables]
    .filter(([name]) => LOCATORS.includes(name))
    .map(([name, value]) => [name, value.split(':').map(local).filter(Boolean).join(':')] as const)
    .flatMap(([name, value]) => (value === '' ? [] : `${name}=${shellWord(value)}`))

  const steps = [
    ...(directory === '.' ? [] : [`cd ${shellWord(directory)}`]),
    ...(assignments.length === 0 ? [] : [`export ${assignments.join(' ')}`]),
  ]
  return steps.length === 0 ? line : withExec([...steps, line].join(' && '))
}

function addWorker(app: DeclaredApp, service: DeclaredService): void {
  const { proposal, draft: main } = app
  const { name, command: declared, hasPorts, isOneOff } = service
  const file = proposal.compose?.file

  const files = filesOf(app, service)
  const line = programLine(files, containerLine(app, service))?.line
  const ofProgram = line === undefined ? undefined : commandIn(app, files, line)
  const command = isContainer(main) && service.entryPoint === undefined ? line && declared : ofProgram
  const isMigration = declared !== undefined && MIGRATES.test(declared) && !declared.includes('&&')

  if (command && isMigration && main.keys.release === undefined) {
    main.keys.release = command
    proposal.guesses.add(`The service ${name} of ${file} runs before each new version of ${main.key} starts`)
    return
  }
  if (!command || declared === undefined || hasPorts || isOneOff || isMigration) {
    proposal.summary.add(`The service ${name} of ${file} was left out. If production needs it, add it with "command"`)
    return
  }

  const { path, build, container, grant, env, secrets } = structuredClone(main.keys)
  const { dockerfile, rootDockerfile, directory } = main
  const comment = `${file} declares this command. Remove the service if it is only for development`
  proposal.add(
    name,
    { path, build, container, grant, env, secrets, command },
    { dockerfile, rootDockerfile, directory, comment },
  )
}

/** Guesses or asks for the command of an app without a known server, and gives it a host only if it seems to need one. */
async function completeUnrecognised(app: DeclaredApp): Promise<void> {
  const { proposal, draft, folder, image, server } = app
  const { variables, signs } = await appFacts(folder)
  const hasPort = [
    draft.keys.command?.includes('PORT'),
    variables.read.has('PORT'),
    signs.port,
    image.ports[0],
    server?.hasPorts,
  ]

  if (!hasPort.some(Boolean) && frameworkName(folder) === undefined) removeHost(app)
  if (draft.keys.command !== undefined) return

  const script = mainScript(folder)
  if (script !== undefined) {
    draft.keys.command = `python3 ${script}`
    proposal.summary.add(`${draft.key} probably starts with "${draft.keys.command}". If not, change "command"`)
    return
  }

  const remedy = { ...untilSet(draft, 'command'), isFatal: true }
  proposal.warn(`no start script, Procfile or Dockerfile says how ${draft.key} starts. Set "command"`, remedy)
}

/** Runs Django's commands in the directory of the app's server, because its settings may have relative paths. */
export function moveToDirectory({ keys, directory }: Draft): void {
  if (directory === undefined) return

  const fromRoot = `python3 ${posix.join(directory, 'manage.py')}`
  const moved = (line: string): string =>
    line.startsWith(fromRoot) ? `cd ${shellWord(directory)} && ${line.replaceAll(fromRoot, 'python3 manage.py')}` : line

  if (keys.release) keys.release = moved(keys.release)
  if (typeof keys.build === 'object' && keys.build.command) keys.build.command = moved(keys.build.command)
}
