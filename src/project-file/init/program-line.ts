/* Translates the command of a container into one that runs in the app's own folder. */
import { posix } from 'node:path'
import { shellWord } from '../../base/text/shell-words.ts'
import { DEVELOPMENT_SERVER, type CopiedFolder } from '../../builds/detect/image-layout.ts'
import { withPython3 } from '../../builds/detect/procfile.ts'
import { parseCommand, shellScripts, statsOf } from '../../builds/detect/project.ts'
import { wordsOf } from '../../builds/dockerfile/syntax.ts'
import { fixedPort, inContainer } from '../../builds/languages/start-line.ts'
import { PORT_ARGUMENT, PROXY } from './propose-port.ts'

/** What precedes the app's own command in a container. A node provides the init process and the virtual environment. */
const WRAPPERS = ['exec', 'tini', 'dumb-init', '--', 'uv run', 'poetry run', 'pipenv run', 'pdm run']
const SHELLS = ['sh', 'bash', 'ash']
/** The absolute paths that every machine has. */
const PORTABLE_PATHS = ['/dev/', '/bin/', '/usr/bin/env']
const SCRIPT_DEPTH_MAX = 3

/** Where a container has the app's files, and where it starts. */
export interface ContainerFiles {
  /** The app's folder on this machine. */
  folder: string
  /** Its subfolders, each with its place in the container. */
  copiedPaths: readonly CopiedFolder[]
  workingDirectory: string
}

export interface ProgramLine {
  /** It runs in the subfolder that {@link startDirectory} returns. */
  line: string
  /** The text of the repository's shell scripts that it runs. */
  scripts: string
}

/** Returns the subfolder of the app that corresponds to the container's working directory. */
export function startDirectory(files: ContainerFiles): string {
  const { folder, copiedPaths, workingDirectory } = files
  // After `COPY src/app /code/app`, /code stands for src.
  const parents = copiedPaths
    .filter(([source, place]) => source !== '.' && place === posix.join(workingDirectory, posix.basename(source)))
    .map(([source]) => posix.dirname(source))

  const directory = sourceOf(files, workingDirectory) ?? parents[0] ?? '.'
  return statsOf(folder, directory)?.isDirectory() ? directory : '.'
}

/** Returns a path of the container as the program would name it, or undefined if it is not in the app's folder. */
export function programPath(files: ContainerFiles, path: string): string | undefined {
  const full = posix.resolve(files.workingDirectory, path)
  const source = sourceOf(files, full)
  if (source !== undefined)
    return posix.relative(posix.join('/', startDirectory(files)), posix.join('/', source)) || '.'

  const below = posix.relative(files.workingDirectory, full)
  const isOfImage = files.workingDirectory === '/' && posix.isAbsolute(path)
  return below.startsWith('..') || isOfImage ? undefined : below || '.'
}

function sourceOf({ copiedPaths }: ContainerFiles, path: string): string | undefined {
  const covering = copiedPaths.filter(([, place]) => !posix.relative(place, path).startsWith('..'))
  const [source, place] = covering.toSorted((a, b) => a[1].length - b[1].length).at(-1) ?? []
  return source === undefined || place === undefined ? undefined : posix.join(source, posix.relative(place, path))
}

/** @returns undefined if the command is for development, or needs more of the image than the app's files */
export function programLine(files: ContainerFiles, declared: string): ProgramLine | undefined {
  const [program = '', ...args] = ownWords(declared).filter((word) => word !== '--reload')
  const directory = posix.join(files.folder, startDirectory(files))

  const paths = args.map((word) => (word.startsWith('/') && !isPortable(word) ? programPath(files, word) : word))
  const words = [programWord(files, directory, program), ...paths]
  if (program === '' || words.includes(undefined)) return undefined

  const line = withPython3(words.join(' '))
  const scripts = scriptsOf(directory, line)
  if (DEVELOPMENT_SERVER.test(`${line}\n${scripts}`) || PROXY.test(`${line}\n${scripts}`)) return undefined

  const needsImage = wordsOf(scripts.replaceAll('>', ' ')).some((word) => word.startsWith('/') && !isPortable(word))
  return needsImage || fixedPort(scripts) !== undefined ? undefined : { line, scripts }
}

/** Makes a server listen on PORT. The node then replaces the address with its loopback address. */
export function withOwnPort(line: string): string {
  const listening = inContainer(line).replace(PORT_ARGUMENT, '$$PORT')
  return line.startsWith('fastapi run') && !line.includes('--host') ? `${listening} --host 0.0.0.0` : listening
}

/** Returns the words of a command without its wrappers. They keep their quotes. */
function ownWords(line: string): string[] {
  const [first = '', ...rest] = wordsOf(line)
  const name = posix.basename(first)

  if (SHELLS.includes(name) && rest[0] === '-c' && rest.length === 2) return ownWords(unquoted(rest[1] ?? ''))
  if (WRAPPERS.includes(name)) return ownWords(rest.join(' '))
  return WRAPPERS.includes(`${name} ${rest[0]}`) && !rest[1]?.startsWith('-')
    ? ownWords(rest.slice(1).join(' '))
    : [first, ...rest]
}

function unquoted(word: string): string {
  if (word.startsWith("'")) return word.slice(1, -1).replaceAll(`'\\''`, "'")
  return word.startsWith('"') ? word.slice(1, -1).replaceAll('\\"', '"') : word
}

function programWord(files: ContainerFiles, directory: string, program: string): string | undefined {
  if (!program.includes('/') || program.includes('=')) return program

  const path = programPath(files, program)
  const stats = path === undefined ? undefined : statsOf(directory, path)
  // The build puts the programs of the app's packages into PATH.
  if (path === undefined || !stats)
    return program.includes('bin/') && !program.endsWith('.sh') ? posix.basename(program) : undefined

  // A Dockerfile often makes its script executable itself.
  const isExecutable = (stats.mode & 0o100) !== 0
  return !isExecutable && shellScripts(directory, [path]).length > 0
    ? `bash ${shellWord(path)}`
    : shellWord(`./${path}`)
}

function scriptsOf(directory: string, text: string, depth = 0): string {
  if (depth === SCRIPT_DEPTH_MAX) return ''

  const lines = shellScripts(directory, [...new Set(wordsOf(text))]).flatMap((script) => script.split('\n'))
  const own = lines.filter((line) => !line.trimStart().startsWith('#')).join('\n')
  return own === '' ? '' : `${own}\n${scriptsOf(directory, own, depth + 1)}`
}

function isPortable(path: string): boolean {
  return PORTABLE_PATHS.some((each) => path.startsWith(each))
}

/** Returns the file that a plain command of Node.js or Python runs. */
export function entryFile(line: string): string | undefined {
  const { command, args } = parseCommand(line)
  if (!['node', 'python3', 'tsx', 'ts-node', 'bun'].includes(command) || args.includes('-m')) return undefined
  return args.find((word) => !word.startsWith('-') && (word.includes('.') || word.includes('/')))
}
