import { posix } from 'node:path'
import { shellWord } from '../../base/text/shell-words.ts'
import { findSource } from '../tool/source-files.ts'
import { expand, type Instruction, instructionsOf, jsonList, wordsOf } from '../dockerfile/syntax.ts'
import { lacksPackageSources } from '../languages/image-versions.ts'
import type { Runtime } from './runtime-pins.ts'
import { has, shellScripts, statsOf, text } from './project.ts'

export type CopiedFolder = [source: string, destination: string]

/** What a Dockerfile itself says about its last stage. Its base image may add more. */
export interface ImageLayout {
  directory: string | undefined
  ports: number[]
  volumes: string[]
  /** The variables that it sets. */
  variables: Map<string, string>
  /** Its CMD and ENTRYPOINT, and the folder's shell scripts that they name. */
  startup: string
  /** Its ENTRYPOINT and its CMD, each as a shell command. */
  entryPoint: string | undefined
  command: string | undefined
  /** The folders that it copies from its context, each with its place in the image. */
  copiedPaths: CopiedFolder[]
  /** The image that it starts from. */
  base: string
  hasEntryPoint: boolean
  /** Set if it runs as another user than root. */
  hasUser: boolean
  /** The commands of its RUN instructions. */
  steps: string
}

export function imageLayout(folder: string, dockerfile: string): ImageLayout {
  const empty: ImageLayout = {
    directory: undefined,
    ports: [],
    volumes: [],
    variables: new Map(),
    startup: '',
    entryPoint: undefined,
    command: undefined,
    copiedPaths: [],
    base: '',
    hasEntryPoint: false,
    hasUser: false,
    steps: '',
  }
  const stages = new Map<string | undefined, ImageLayout>()
  const args = new Map<string, string>()
  let stage = structuredClone(empty)
  for (const instruction of instructionsOf(text(folder, dockerfile))) {
    const { keyword, text: line } = instruction
    const known = new Map([...args, ...stage.variables])
    const words = wordsOf(line).map((word) => expand(word, known))
    const [first = ''] = words
    stage.copiedPaths.push(...copiedFolders(folder, instruction, words, stage, stages))

    if (keyword === 'FROM') {
      stage = structuredClone(stages.get(first) ?? { ...empty, base: first })
      stages.set(words[2], stage)
    } else if (keyword === 'ENV' || keyword === 'ARG') {
      for (const [name = '', value] of first.includes('=') ? words.map((word) => word.split('=')) : [words])
        if (value !== undefined) (keyword === 'ENV' ? stage.variables : args).set(name, value)
    } else if (keyword === 'WORKDIR')
      stage.directory = first === '' ? undefined : posix.resolve(stage.directory ?? '/', first)
    else if (keyword === 'EXPOSE')
      stage.ports.push(...words.map((word) => Number(word.replace('/tcp', ''))).filter(Boolean))
    else if (keyword === 'COPY' && words.at(-2) === '.' && words.at(-1)?.startsWith('/'))
      stage.directory ??= words.at(-1)
    else if (keyword === 'VOLUME')
      stage.volumes.push(
        ...(jsonList(line)?.map((path) => expand(path, known)) ?? words).map((path) => posix.resolve('/', path)),
      )
    else if (keyword === 'USER') stage.hasUser = !/^(root|0)\b/.test(first)
    else if (keyword === 'RUN') stage.steps += `${line}\n`
    else if (keyword === 'CMD' || keyword === 'ENTRYPOINT') addStart(stage, instruction)
  }
  const paths = (stage.startup.match(/[\w./-]+/g) ?? []).map((word) =>
    word.replace(`${stage.directory}/`, '').replace(/^\//, ''),
  )
  return { ...stage, startup: [stage.startup, ...shellScripts(folder, paths)].join('\n') }
}

function addStart(stage: ImageLayout, { keyword, text: line }: Instruction): void {
  const words = jsonList(line)
  stage.startup += ` ${words?.join(' ') ?? line}`
  stage[keyword === 'CMD' ? 'command' : 'entryPoint'] = words?.map(shellWord).join(' ') ?? line
  stage.hasEntryPoint ||= keyword === 'ENTRYPOINT'
}

/** @param expanded the instruction's words, with the values of their variables */
function copiedFolders(
  context: string,
  { keyword, flags, text: line }: Instruction,
  expanded: readonly string[],
  { directory = '/' }: ImageLayout,
  stages: ReadonlyMap<string | undefined, ImageLayout>,
): CopiedFolder[] {
  if (keyword !== 'COPY' && keyword !== 'ADD') return []

  const from = flags.find(([name]) => name === 'from')?.[1]
  const earlier = from === undefined ? undefined : (stages.get(from)?.copiedPaths ?? [])
  const words = jsonList(line) ?? expanded
  const destination = posix.resolve(directory, words.at(-1) ?? '')

  return words.slice(0, -1).flatMap((word): CopiedFolder[] => {
    const source = posix.join('.', word, '.')
    if (!earlier)
      return !source.startsWith('..') && statsOf(context, source)?.isDirectory() ? [[source, destination]] : []

    return earlier.flatMap(([original, place]): CopiedFolder[] => {
      const below = posix.relative(posix.join('/', source), place)
      return below.startsWith('..') ? [] : [[original, posix.join(destination, below)]]
    })
  })
}

const RUNTIME_IMAGE = /(^|\/)(node|python|ruby|golang|openjdk|eclipse-temurin|maven|gradle)(:|$)/
export const DEVELOPMENT_SERVER =
  /\b((npm run|yarn|pnpm|bun)( run)? (start:)?dev|nodemon|runserver|ng serve|air)(?=\s|$)|--reload\b|[\w.-]{0,60}[._-]dev\.sh\b/
/** What a build writes, which a developer's folder may have although the repository does not. */
export const BUILD_OUTPUT = /(^|\/)(target|build|dist|out|bin)(\/|$)/

/** Finds why a Dockerfile cannot turn its folder's source into a server for production. @returns a clause */
export async function dockerfileProblem(folder: string, dockerfile: string): Promise<string | undefined> {
  const { paths } = await findSource(folder, folder)
  const instructions = instructionsOf(text(folder, dockerfile))
  const defaults = instructions.flatMap(({ keyword, text: line }) => (keyword === 'ARG' ? [line.split('=')] : []))
  const args = new Map(defaults.map(([name = '', value = '$']) => [name, value]))
  const copied = instructions
    .filter(({ keyword, flags }) => /^(COPY|ADD)$/.test(keyword) && !flags.some(([name]) => name === 'from'))
    .flatMap(({ text: line }) => (jsonList(line) ?? wordsOf(line)).slice(0, -1))
    .filter((word) => !word.includes('$') || args.has(word.replaceAll(/[${}]/g, '')))
    .map((word) => posix.join('.', expand(word, args)))
  const missing = copied.find((source) => {
    // A pattern may match nothing, but its folder has to exist.
    const fixed = source.replace(/(^|\/)[^/]*[*?[].*|\/$/, '')
    if (/^\.?$|[$:<]/.test(fixed) || paths.some((path) => `${path}/`.startsWith(`${fixed}/`))) return false
    return !has(folder, fixed) || BUILD_OUTPUT.test(fixed)
  })
  if (missing !== undefined) return `it copies ${missing}, which is not in the source`
  const { base, startup, steps } = imageLayout(folder, dockerfile)
  if (startup === '' && steps !== '' && RUNTIME_IMAGE.test(base)) return 'it has no CMD'
  if (/--without[ =]production/.test(steps)) return 'it leaves out the packages for production'
  // Wagtail's template says so itself. It selects the settings for development, and keeps the database in the image.
  if (/Wagtail instance can be started with a simple/.test(text(folder, dockerfile)) && /\bmigrate\b/.test(startup))
    return "it is Wagtail's example for a trial with docker run"
  const server = DEVELOPMENT_SERVER.exec(startup.replace(/\n.*/s, ''))?.[0]
  return server && `it starts a server for development (${server})`
}

/** Whether an image installs packages on a Debian whose package sources are gone. */
export function installsOnOldDebian({ base, steps }: ImageLayout): boolean {
  const [, runtime, version] =
    /^(?:docker\.io\/(?:library\/)?)?(php|python|ruby):(\d+\.[\d.]*\d)(?!.*(bookworm|trixie))/.exec(base) ?? []
  const isOld =
    /jessie|stretch|buster/.test(base) ||
    (runtime !== undefined && lacksPackageSources(runtime as Runtime, version ?? ''))
  return isOld && /\bapt(-get)? /.test(steps) && !steps.includes('archive.debian.org')
}
