import { parse } from 'smol-toml'
import { z } from 'zod'
import { VARIABLE_NAME } from '../../base/text/variables.ts'
import { dockerfileOf } from '../../builds/detect/detect-service.ts'
import { text as sourceText } from '../../builds/detect/project.ts'
import { volumeName } from '../../builds/packing/image-defaults.ts'
import { isBuildSecret, requireBuildSecret } from './build-secrets.ts'
import { nameUnusedImage, runsWithoutEngine } from './fit-cluster.ts'
import { addFromFolder } from './from-folder.ts'
import { INTEGER, readPlatformFile, replaceDisk, SCALAR } from './platform-file.ts'
import { type Draft, isContainer, OLD_ADDRESS, type Proposal, untilSet } from './proposal.ts'

const PROCESSES = z.array(z.string()).optional()
const CHECKS = z.array(z.object({ path: z.string().optional() }))
const SERVICE = z
  .object({ internal_port: INTEGER, processes: PROCESSES, checks: CHECKS, http_checks: CHECKS })
  .partial()
const MOUNT = z.object({ source: z.string(), destination: z.string(), processes: PROCESSES })
const FLY = z
  .object({
    build: z
      .object({
        image: z.string(),
        dockerfile: z.string(),
        'build-target': z.string(),
        args: z.record(z.string(), z.coerce.string()),
      })
      .partial(),
    deploy: z.object({ release_command: z.string().optional() }),
    env: z.record(z.string(), SCALAR),
    processes: z.union([z.record(z.string(), z.string()), z.tuple([])]),
    http_service: SERVICE,
    services: z.array(SERVICE),
    mounts: z.union([MOUNT, z.array(MOUNT)]),
  })
  .partial()

type FlyFile = z.infer<typeof FLY>
type FlyBuild = NonNullable<FlyFile['build']>
/** A port that a process listens on, which Fly calls a service. */
type Listener = z.infer<typeof SERVICE>

/** Where the app's code comes from. All of its processes share it. */
interface Source {
  keys: Draft['keys']
  dockerfile: string | undefined
}

const INTERNAL_PORT_DEFAULT = 8_080

/** Matches a string or a comment, or else captures an assigned number or date. */
const TOKEN =
  /"""(?:\\[^]|[^\\])*?"{3,5}|'{3}[^]*?'{3,5}|"(?:\\.|[^"\\\n])*"|'[^'\n]*'|#.*|=[ \t]*((?:[\d+-]|inf|nan)[\w.:+-]*(?: \d\d:[\w.:+-]+)?)/g

/** The parser does not keep the text of a number, so numbers are quoted first. */
function parseAsWritten(text: string): unknown {
  return parse(text.replaceAll(TOKEN, (token, bare?: string) => (bare === undefined ? token : `= "${bare}"`)))
}

/** Adds the services of fly.toml. */
export async function addFromFly(proposal: Proposal): Promise<void> {
  const fly = readPlatformFile(proposal, 'fly.toml', parseAsWritten, FLY) ?? {}
  const build = fly.build ?? {}
  const source = await sourceOf(proposal, build)

  await addServices(proposal, fly, source)
  for (const draft of proposal.drafts) {
    applyListeners(proposal, draft, listenersOf(proposal, draft, fly))
    for (const [name, value] of Object.entries(fly.env ?? {})) proposal.importVariable(draft, name, value)
    addMounts(proposal, draft, fly)
  }
  applyReleaseCommand(proposal, fly)
  reviewBuildArguments(proposal, build)

  proposal.summary.add('fly.toml lists no secrets. Add those from "fly secrets list" to "secrets"')
  if (/\blitefs\b/.test(sourceText(proposal.folder, source.dockerfile ?? '')))
    proposal.warnings.add(
      "the image uses LiteFS, which needs Fly's Consul. Start the app directly, with its database in the volume",
    )
}

/** Prefers a ready-made image, then a Dockerfile, and otherwise builds the folder as a program. */
async function sourceOf(proposal: Proposal, build: FlyBuild): Promise<Source> {
  const { image, 'build-target': target } = build
  if (image !== undefined) return { keys: { image }, dockerfile: undefined }

  const keys = { path: '.', grant: ['net'] }
  const namedDockerfile = build.dockerfile?.replace(/^\.?\//, '')
  const dockerfile = namedDockerfile ?? dockerfileOf(proposal.folder)
  if (dockerfile === undefined) return { keys: { ...keys, build: true }, dockerfile }

  if (await runsWithoutEngine(proposal, '.')) {
    nameUnusedImage(proposal, '.', dockerfile)
    return { keys: { ...keys, build: { dockerfile: false } }, dockerfile: undefined }
  }

  const { plain } = splitBuildArguments(build)
  const args = plain.length > 0 ? Object.fromEntries(plain) : undefined
  const hasBuildSettings = Boolean(namedDockerfile ?? args ?? target)
  if (!hasBuildSettings) return { keys, dockerfile }

  const container = { build: { dockerfile: namedDockerfile, args, target } }
  return { keys: { ...keys, container }, dockerfile }
}

function splitBuildArguments({ args = {} }: FlyBuild): Record<'secret' | 'plain', [name: string, value: string][]> {
  const { secret = [], plain = [] } = Object.groupBy(Object.entries(args), ([name, value]) =>
    isBuildSecret(name, value) ? 'secret' : 'plain',
  )
  return { secret, plain }
}

/** Adds a service for each process. Without processes, it adds one container, or else what the folder contains. */
async function addServices(proposal: Proposal, fly: FlyFile, { keys, dockerfile }: Source): Promise<void> {
  const processes = Object.entries<string>(fly.processes ?? {})
  if (processes.length > 0) {
    for (const [name, command] of processes)
      proposal.add(name, { ...keys, command: command || undefined }, { dockerfile })
  } else if (keys.image !== undefined || dockerfile !== undefined) {
    proposal.add('web', keys, { dockerfile, hosts: [] })
  } else {
    await addFromFolder(proposal)
  }
}

/** Returns the processes that a section is limited to. Its list counts only if the file defines processes. */
function ownersOf(section: { processes?: string[] | undefined }, fly: FlyFile): string[] | undefined {
  const hasProcesses = Object.keys(fly.processes ?? {}).length > 0
  return hasProcesses ? section.processes : undefined
}

/** A listener without owners belongs to the first service. */
function listenersOf(proposal: Proposal, draft: Draft, fly: FlyFile): Listener[] {
  const listeners = [...(fly.services ?? [])]
  if (fly.http_service) listeners.unshift(fly.http_service)

  return listeners.filter((listener) => {
    const owners = ownersOf(listener, fly)
    return owners ? owners.includes(draft.key) : draft === proposal.drafts[0]
  })
}

/** The first listener gives the service its HTTP port and health check. The user has to add the others. */
function applyListeners(proposal: Proposal, draft: Draft, listeners: readonly Listener[]): void {
  const [first, ...others] = listeners
  if (!first) {
    draft.isInternal = true
    if (draft.hosts) proposal.checks.add(`${draft.key} gets no host, because fly.toml does not publish it`)
    return
  }

  // An empty list marks a service that serves HTTP requests.
  draft.hosts = []
  if (isContainer(draft)) draft.keys.port = first.internal_port ?? INTERNAL_PORT_DEFAULT

  const checks = first.checks ?? first.http_checks
  const path = checks?.[0]?.path
  if (path?.startsWith('/')) draft.keys.health = { kind: 'http', path }

  for (const other of others)
    proposal.warn(
      `${draft.key} also listens on port ${other.internal_port}. Add it to "ports"`,
      untilSet(draft, 'ports'),
    )
}

/** Turns a service's mounts into volumes. A mount without owners belongs to every service. */
function addMounts(proposal: Proposal, draft: Draft, fly: FlyFile): void {
  const mounts = [fly.mounts ?? []].flat()
  for (const mount of mounts) {
    const owners = ownersOf(mount, fly)
    if (owners && !owners.includes(draft.key)) continue

    const volume = volumeName(mount.source)
    if (isContainer(draft)) draft.keys.volumes = [...(draft.keys.volumes ?? []), `${volume}:${mount.destination}`]
    else replaceDisk(proposal, draft, volume, mount.destination)
  }
}

/** The command must run once per deploy, so only one service gets it, preferably one that serves HTTP requests. */
function applyReleaseCommand(proposal: Proposal, fly: FlyFile): void {
  const main = proposal.drafts.find(({ hosts }) => hosts) ?? proposal.drafts[0]
  if (main) main.keys.release = fly.deploy?.release_command ?? main.keys.release
}

/** Replaces the arguments that look like secrets, and warns about those that point to the previous platform. */
function reviewBuildArguments(proposal: Proposal, build: FlyBuild): void {
  const { secret, plain } = splitBuildArguments(build)
  for (const [name] of secret) replaceSecretArgument(proposal, name)

  for (const [name, value] of plain) {
    if (OLD_ADDRESS.test(value))
      proposal.warnings.add(`the build argument ${name} has an address on the previous platform. Replace it`)
  }
}

/** An argument can be read from the image, so the builds get a secret instead. */
function replaceSecretArgument(proposal: Proposal, name: string): void {
  const cause = `the build argument ${name} looks like a secret, so it was not copied`
  if (!VARIABLE_NAME.test(name)) {
    proposal.warnings.add(`${cause}. Rename it with only letters, digits and "_", and list it in "build.secrets"`)
    return
  }

  for (const draft of proposal.drafts) {
    const { dockerfile, keys } = draft
    if (dockerfile === undefined) proposal.guesses.add(cause)
    else {
      const step = `RUN --mount=type=secret,id=${name} export ${name}="$(cat /run/secrets/${name})" &&`
      proposal.warnings.add(
        `${cause}. If it is public, move it from "build.secrets" to "build.env". Otherwise remove its ARG from ${dockerfile}, and begin each step that needs it with: ${step}`,
      )
    }

    if (dockerfile !== undefined || keys.build) requireBuildSecret(proposal, draft, name)
  }
}
