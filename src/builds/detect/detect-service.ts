import { basename } from 'node:path'
import { MAIN_FILES } from '../../runtime/index.ts'
import {
  findServerCode,
  isBrowserScript,
  isPlainSite,
  isPythonService,
  type Manifest,
  PYTHON_MAIN,
  SITE_OR_PROGRAM,
  SITE_PAGE,
  serverCodeText,
  sourceOfPage,
} from '../../service/index.ts'
import { invalidFolder } from '../../bundles/archive/bundle-error.ts'
import { dependenciesOf, readPackageJson, SDK_PACKAGE } from '../packing/installed-packages.ts'
import { readable } from '../../bundles/archive/packed-file.ts'
import { selectFiles } from '../packing/service-folder.ts'
import { loneArchive } from './compiled-apps.ts'
import { knownProgram, projectsBelow } from './known-program.ts'
import { builtSite, nodeApp, packagedApp, shellStartScript, startWords } from './node-apps.ts'
import { otherDockerfiles, otherLanguageOf } from './other-languages.ts'
import { phpServer } from './php-site.ts'
import { procfileApp, procfileOf, procfileReleaseCommand } from './procfile.ts'
import { type DetectedProgram, has, isRunnable, type KnownProgram, names, text } from './project.ts'
import { runtimesOf } from './runtime-pins.ts'

/** The result of detection. `described` means that the manifest or main file defines how the folder runs. */
export type Detection =
  { kind: 'described' | 'site' } | { kind: 'dockerfile'; name: string } | { kind: 'program'; program: KnownProgram }

export const DOCKERFILES = ['Dockerfile', 'Containerfile'] as const

export function dockerfileOf(folder: string): string | undefined {
  return DOCKERFILES.find((name) => has(folder, name))
}

/**
 * Decides how to run a folder. Server code is never published as static files unless the manifest requests it.
 * @param folder an absolute path
 * @param raw the folder's manifest, not yet validated
 * @throws {DeployError} P2P_BUNDLE_FOLDER_INVALID if the project is not built, not recognised or ambiguous
 */
export async function detectService(
  folder: string,
  raw: Record<string, unknown>,
  ignoresDockerfile = false,
): Promise<Detection> {
  const page = has(folder, SITE_PAGE) ? text(folder, SITE_PAGE) : undefined
  const script = has(folder, 'main.js') ? text(folder, 'main.js') : undefined
  const { kind, exec, web, container } = raw
  if (container !== undefined && container !== false) return { kind: 'described' }
  const isDescribed = kind !== undefined || exec !== undefined || (web as Manifest['web'])?.files !== undefined
  if (hasPythonService(folder)) return { kind: 'described' }
  const dockerfile = container === false || isDescribed || ignoresDockerfile ? undefined : dockerfileOf(folder)
  if (dockerfile !== undefined && !hasServiceCode(folder)) return { kind: 'dockerfile', name: dockerfile }
  const isDeclared = !isDescribed && !usesSdk(folder) && isRunnable(procfileApp(folder))
  const declared = isDeclared ? knownProgram(folder) : undefined
  if (declared) return programOf(folder, declared)
  if (page !== undefined && isPlainSite(raw, names(folder, '.'), page, script)) return detectWithPage(folder, raw, page)
  if (isDescribed) return { kind: 'described' }
  const main = MAIN_FILES.find((name) => has(folder, name))
  if (main !== undefined && !isStartedByScript(folder)) {
    const isForBrowsers = main === 'main.js' && isBrowserScript(script ?? '')
    const program = isForBrowsers || isStandaloneServer(folder, main) ? knownProgram(folder) : undefined
    return isRunnable(program) ? { kind: 'program', program } : { kind: 'described' }
  }
  const found = knownProgram(folder) ?? builtSite(folder) ?? packagedApp(folder)
  if (found) return programOf(folder, found)
  const archive = loneArchive(folder)
  if (archive) return programOf(folder, archive)
  if (Object.keys(raw).length > 0) return { kind: 'described' }
  throw invalidFolder('no-service', basename(folder), unrecognisedText(folder))
}

/** Whether main.ts or main.js exports a service. That takes precedence over a Dockerfile. */
function hasServiceCode(folder: string): boolean {
  if (usesSdk(folder)) return true
  if (isStartedByScript(folder)) return false
  return (
    text(folder, 'main.ts').includes('export') || /\bexport\s+(default\b|class Run\b)/.test(text(folder, 'main.js'))
  )
}

/** Whether package.json declares how the app starts. Its main file is then a service only if it is written as one. */
function isStartedByScript(folder: string): boolean {
  const source = MAIN_FILES.map((name) => text(folder, name)).join('\n')
  const isService = source.includes('class Run ') || (has(folder, 'manifest.json') && source.includes('export'))
  if (isService || usesSdk(folder) || dependenciesOf(readPackageJson(folder)).includes(SDK_PACKAGE)) return false

  return (nodeApp(folder) ?? shellStartScript(folder) ?? packagedApp(folder)) !== undefined
}

/** Whether the folder holds a service with methods, in either language. */
export function usesSdk(folder: string): boolean {
  return MAIN_FILES.some((name) => text(folder, name).includes(SDK_PACKAGE)) || hasPythonService(folder)
}

export function hasPythonService(folder: string): boolean {
  return has(folder, PYTHON_MAIN) && isPythonService(names(folder, '.'), text(folder, PYTHON_MAIN))
}

/** Whether main.js or main.ts starts its own server instead of exporting a service. */
function isStandaloneServer(folder: string, main: string): boolean {
  const source = text(folder, main)
  const isService = source.includes(SDK_PACKAGE) || /\bexport\b/.test(source)
  return !isService && source.includes('.listen(') && !dependenciesOf(readPackageJson(folder)).includes(SDK_PACKAGE)
}

async function detectWithPage(folder: string, raw: Record<string, unknown>, page: string): Promise<Detection> {
  const { files } = await selectFiles(folder, raw['files'])
  const code = await findServerCode(Array.from(files.values(), readable), page)
  const found = knownProgram(folder)
  const conflict = (signs: string): Error =>
    invalidFolder('site-or-program', basename(folder), `has both ${SITE_PAGE} and ${signs}. ${SITE_OR_PROGRAM}.`)
  if (code.length === 0) {
    checkBuilt(folder, page)
    // Only a runnable program conflicts with a static site. This is because a site's build output often includes a package.json that refers to
    // a missing server.
    if (isRunnable(found)) throw conflict(`signs of ${found.name} (${found.why})`)
    const server =
      shellStartScript(folder) && startWords(folder).find((word) => /\.[cm]?[jt]s$/.test(word) && has(folder, word))
    if (server) throw conflict(`a start script that runs ${server}`)
    return { kind: 'site' }
  }
  if (isRunnable(found)) {
    if (sourceOfPage(page) !== undefined && !has(folder, 'dist') && !has(folder, 'build')) {
      return programOf(folder, { name: found.name, first: 'Build it (npm run build) and deploy again' })
    }
    return { kind: 'program', program: found }
  }
  const [first] = code
  if (!found && code.every(({ language }) => language === 'PHP')) {
    return { kind: 'program', program: phpServer('.', `it has ${first?.path}`) }
  }
  throw conflict(`server code: ${serverCodeText(code)}${found ? `. ${found.first}` : ''}`)
}

function programOf(folder: string, found: NonNullable<DetectedProgram>): Detection {
  if (isRunnable(found)) return { kind: 'program', program: found }
  throw invalidFolder('not-built', basename(folder), `is ${found.name}. ${found.first}.`)
}

/**
 * Checks that the site has been built.
 * @throws {DeployError} P2P_BUNDLE_FOLDER_INVALID if the page is source code that a bundler has yet to process
 */
function checkBuilt(folder: string, page: string): void {
  const fix = `${builtSite(folder)?.first ?? 'Build the site (npm run build) and deploy the output folder, such as dist'}.`
  const source = sourceOfPage(page)
  if (source !== undefined)
    throw invalidFolder('not-built', SITE_PAGE, `loads ${source}, which browsers cannot run. ${fix}`)
  const usesVite = /\bvite build\b/.test(String(readPackageJson(folder).scripts?.['build']))
  if (usesVite && /\ssrc=["']?\/src\//.test(page))
    throw invalidFolder('not-built', SITE_PAGE, `is the source of a Vite project. ${fix}`)
}

const PROJECTS_SHOWN_MAX = 8

function unrecognisedText(folder: string): string {
  const start = readPackageJson(folder).scripts?.['start']
  const below = projectsBelow(folder).slice(0, PROJECTS_SHOWN_MAX)
  const dockerfiles = otherDockerfiles(folder)
  const existing =
    dockerfiles.length > 0 &&
    `It has ${dockerfiles.join(', ')}. To build one, write a p2p.yaml such as: { name: app, services: { web: { path: ., container: { build: { dockerfile: ${JSON.stringify(dockerfiles.find((path) => /web/i.test(path)) ?? dockerfiles[0])} } }, grant: [net] } } }`
  const language = runtimesOf(folder).some((runtime) => runtime !== 'node') ? undefined : otherLanguageOf(folder)
  if (language) {
    const isPhoenix = text(folder, 'mix.exs').includes('{:phoenix,')
    const fix = existing || (isPhoenix ? 'For Phoenix, create one with: mix phx.gen.release --docker' : 'Add one.')
    return `uses ${language.title} (${language.file}), which needs a Dockerfile. ${fix}`
  }
  return [
    'contains no main.ts, manifest.json, index.html or recognised app. Check that this is the right folder.',
    ...(start === undefined
      ? []
      : [
          `Its start command "${start}" needs a shell or an unknown program. To run it, add a Procfile with the line "web: npm start".`,
        ]),
    ...(procfileOf(folder).size === 0
      ? []
      : [
          'Its Procfile has no "web" line. To run its other processes, create a p2p.yaml with "p2p init --from FOLDER".',
        ]),
    ...(below.length === 0 ? [] : [`These subfolders look deployable: ${below.join(', ')}.`]),
    ...(runtimesOf(folder).some((runtime) => runtime !== 'node') && procfileOf(folder).size === 0
      ? ['To name its start command, add a Procfile with the line "web: COMMAND".']
      : []),
    'For another language or framework, add a Dockerfile.',
    'To run a program, set "exec" in manifest.json. To publish the folder as a static site, put {"web":{"files":"."}} in manifest.json.',
    ...(existing ? [existing] : []),
  ].join(' ')
}

/** Returns sentences that explain the decision to the user, without final full stops. */
export function detectionNotes(folder: string, name: string, detection: Detection, isInProject: boolean): string[] {
  if (detection.kind === 'dockerfile') {
    return [
      `${name} is a container, because it has a ${detection.name} (override with "container": false in manifest.json)`,
    ]
  }
  if (detection.kind === 'site') {
    const built = builtSite(folder)
    return [
      `${name} is a static site, because it has ${SITE_PAGE} and no server code. Anyone can download its files`,
      ...(built && has(folder, 'package.json') ? [`It also looks like ${built.name}. ${built.first}`] : []),
      ...(APP_SHELL.test(text(folder, SITE_PAGE)) && !has(folder, '404.html')
        ? [
            'It looks like a single-page app. Routes such as /login will return 404 unless manifest.json contains {"web":{"files":".","fallback":"index.html"}}',
          ]
        : []),
    ]
  }
  if (detection.kind !== 'program') return []
  const { program } = detection
  const command = program.line ?? [program.exec.command, ...program.exec.args].join(' ')
  const entry = program.exec.args.map((arg) => text(folder, arg.replace(/^(\w+):.*/, '$1.py'))).join('\n')
  return [
    `${name} is ${program.name}, because ${program.why}. Start command: "${command}" (override with ${isInProject ? '"command" in p2p.yaml' : '"exec" in manifest.json'})`,
    ...(program.hint === undefined ? [] : [program.hint]),
    ...(readPackageJson(folder).scripts?.['prestart'] && !procfileOf(folder).has('web')
      ? ['The script "prestart" does not run. If the app needs it, run it in "build" or "release"']
      : []),
    ...(SERVES_ITSELF.test(entry)
      ? [
          'Warning: the app serves its entire folder, including its source code. Move the public files to a subfolder and serve only that subfolder',
        ]
      : []),
  ]
}

/** Names the processes of a Procfile that a single service does not run. */
export function procfileNotes(folder: string, detection: Detection): string[] {
  const reasons = {
    dockerfile: 'The Dockerfile overrides it. To use the Procfile, set "container": false in manifest.json',
    described: "The service's manifest.json or main file overrides it",
    site: 'The gateway serves the files instead',
  }
  return [...procfileOf(folder)].flatMap(([type, line]) => {
    const ignored = `Ignored Procfile entry: "${type}: ${line}"`
    if (type === 'web') return detection.kind === 'program' ? [] : [`${ignored}. ${reasons[detection.kind]}`]
    const shown = /^[\w./:\\-]+$/.test(folder) ? folder : `"${folder}"`
    return type === 'release' ? [] : [`${ignored}. To run it too, create a p2p.yaml with: p2p init --from ${shown}`]
  })
}

/** Explains what happens to the `release` line of a Procfile. @param release the release command in the completed manifest */
export function releaseCommandNotes(folder: string, release: string | undefined, isInProject: boolean): string[] {
  const line = procfileReleaseCommand(folder)
  if (line === undefined) return []
  if (line === release)
    return [
      `Release command from the Procfile: "${line}" (override with ${isInProject ? '"release" in p2p.yaml' : '--release or --no-release'})`,
    ]
  const reason =
    release === undefined
      ? 'To run it on each deploy, set "release" in manifest.json'
      : 'The "release" in manifest.json overrides it'
  return [`Ignored Procfile entry: "release: ${line}". ${reason}`]
}

/** The empty element that React, Vue or Angular renders into. */
export const APP_SHELL = /<div id=["']?(root|app)["']?>\s*<\/div>|<app-root[\s>]/

const SERVES_ITSELF = /\.static\((__dirname|['"]\.\/?['"]|process\.cwd\(\))\s*[,)]|static_folder\s*=\s*['"]\.\/?['"]/
