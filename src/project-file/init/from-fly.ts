import { parse } from 'smol-toml'
import { z } from 'zod'
import { VARIABLE_NAME } from '../../base/text/variables.ts'
import { dockerfileOf } from '../../builds/detect/detect-service.ts'
import { text as sourceText } from '../../builds/detect/project.ts'
import { volumeName } from '../../builds/packing/image-defaults.ts'
import { isBuildSecret, requireBuildSecret } from './build-secrets.ts'
import { addFromFolder } from './from-folder.ts'
import { INTEGER, readPlatformFile, replaceDisk, SCALAR } from './platform-file.ts'
import { isContainer, OLD_ADDRESS, type Proposal } from './proposal.ts'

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

/** Matches a string or a comment, or else captures an assigned number or date. */
const TOKEN =
  /"""(?:\\[^]|[^\\])*?"{3,5}|'{3}[^]*?'{3,5}|"(?:\\.|[^"\\\n])*"|'[^'\n]*'|#.*|=[ \t]*((?:[\d+-]|inf|nan)[\w.:+-]*(?: \d\d:[\w.:+-]+)?)/g

/** The parser does not keep the text of a number, so numbers are quoted first. */
function parseAsWritten(text: string): unknown {
  return parse(text.replaceAll(TOKEN, (token, bare?: string) => (bare === undefined ? token : `= "${bare}"`)))
}

/** Adds the services of fly.toml. */
export async function addFromFly(proposal: Proposal): Promise<void> {
  const { folder, warnings } = proposal
  const fly = readPlatformFile(proposal, 'fly.toml', parseAsWritten, FLY) ?? {}
  const { image, args: allArgs = {}, 'build-target': target } = fly.build ?? {}
  const { secret = [], plain } = Object.groupBy(Object.entries(allArgs), ([name, value]) =>
    isBuildSecret(name, value) ? 'secret' : 'plain',
  )
  const args = plain && Object.fromEntries(plain)
  const named = fly.build?.dockerfile?.replace(/^\.?\//, '')
  const dockerfile = image === undefined ? (named ?? dockerfileOf(folder)) : undefined
  const source =
    image !== undefined
      ? { image }
      : {
          path: '.',
          grant: ['net'],
          ...(dockerfile === undefined
            ? { build: true }
            : (named ?? args ?? target) && { container: { build: { dockerfile: named, args, target } } }),
        }
  const listeners = [...(fly.http_service ? [fly.http_service] : []), ...(fly.services ?? [])]
  const processes = Object.entries<string>(fly.processes ?? {})
  for (const [name, command] of processes)
    proposal.add(name, { ...source, command: command || undefined }, { dockerfile })
  if (processes.length === 0) {
    if ((image ?? dockerfile) === undefined) await addFromFolder(proposal)
    else proposal.add('web', source, { dockerfile, hosts: [] })
  }
  for (const [index, draft] of proposal.drafts.entries()) {
    const { keys } = draft
    const isOwn = (each: { processes?: string[] | undefined }): boolean | undefined =>
      processes.length === 0 ? undefined : each.processes?.includes(draft.key)
    const [listener, ...further] = listeners.filter((each) => isOwn(each) ?? index === 0)
    if (listener) {
      draft.hosts = []
      if (isContainer(draft)) keys.port = listener.internal_port ?? 8_080
      const path = (listener.checks ?? listener.http_checks)?.[0]?.path
      if (path?.startsWith('/')) keys.health = { kind: 'http', path }
    }
    for (const each of further)
      warnings.add(`${draft.key} also listens on port ${each.internal_port}. Add it to "ports"`)
    for (const [name, value] of Object.entries(fly.env ?? {})) proposal.importVariable(draft, name, value)
    for (const mount of [fly.mounts ?? []].flat().filter((each) => isOwn(each) ?? true)) {
      if (isContainer(draft))
        keys.volumes = [...(keys.volumes ?? []), `${volumeName(mount.source)}:${mount.destination}`]
      else replaceDisk(proposal, draft, volumeName(mount.source), mount.destination)
    }
  }
  const main = proposal.drafts.find(({ hosts }) => hosts) ?? proposal.drafts[0]
  if (main) main.keys.release = fly.deploy?.release_command ?? main.keys.release
  for (const [name] of secret) replaceSecretArgument(proposal, name)
  for (const [name, value] of plain ?? [])
    if (OLD_ADDRESS.test(value))
      warnings.add(`the build argument ${name} has an address on the previous platform. Replace it`)
  proposal.summary.add('fly.toml lists no secrets. Add those from "fly secrets list" to "secrets"')
  if (/\blitefs\b/.test(sourceText(folder, dockerfile ?? '')))
    warnings.add(
      "the image uses LiteFS, which needs Fly's Consul. Start the app directly, with its database in the volume",
    )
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
