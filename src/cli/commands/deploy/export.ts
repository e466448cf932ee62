import type { Command } from '@commander-js/extra-typings'
import { stringify } from 'yaml'
import type { ApiDeployment } from '../../../api/types.ts'
import { usageError } from '../../../base/errors.ts'
import { parseUse } from '../../../base/services/uses.ts'
import type { CliContext } from '../../../client/context.ts'
import { exportedKeys } from '../../../project-file/project/exported-keys.ts'
import { type ActionWrapper, type FlagsOf, withConnection } from '../../../client/options.ts'
import { plain } from '../../../client/terminal/style.ts'
import { backupDirectories } from '../../../client/session/backup-directories.ts'
import { connect, type Session } from '../../../client/session/connect.ts'
import { forServiceOrProject } from '../../../client/session/find-project.ts'

export function register(command: Command, wrap: ActionWrapper): void {
  exportCommand(command).action(wrap(exportFile))
}

const exportCommand = (command: Command) =>
  withConnection(command.argument('<names...>', 'services, or one project')).addHelpText(
    'after',
    `
The file names secrets, but does not contain their values.

Examples:
  p2p export shop > p2p.yaml
  p2p export blog blog-db > p2p.yaml      turn single services into a project
`,
  )

/** `p2p export NAME…` */
async function exportFile(cli: CliContext, names: string[], flags: FlagsOf<typeof exportCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const note = (text: string): void => void cli.stderr.write(`${plain(text)}\n`)
  const deployments = await deploymentsNamed(session, names)
  const [owner, other] = new Set(deployments.flatMap(({ project }) => project ?? []))
  if (other !== undefined)
    throw usageError(
      `A file describes one project, but these services belong to ${owner} and ${other}. Export each separately`,
    )
  const project = owner ?? (deployments[0] as ApiDeployment).service
  const params = { project }
  const { definitions = [] } =
    owner === undefined ? {} : await session.call('GET /api/projects/{project}/definitions', { params })
  const { undo, tasks } = owner === undefined ? {} : await session.call('GET /api/projects/{project}', { params })
  const { hosts } = await session.call('GET /api/hosts')
  const directories = await backupDirectories(session)
  const backupOf = (service: string) => {
    const scheduled = directories.filter((each) => each.settings && !each.is_default && each.services.includes(service))
    const { settings } = scheduled.find(({ name }) => name === service) ?? scheduled[0] ?? {}
    return settings && { backup: { ...settings, credentials: settings.credentials && `/${settings.credentials}` } }
  }
  const shortened = (service: string): string =>
    service.startsWith(`${project}-`) ? service.slice(project.length + 1) : service
  const all = deployments.map(({ service }) => service)
  const keys = new Map(all.map((service) => [service, all.includes(shortened(service)) ? service : shortened(service)]))
  // A database or a bucket with `name` has the key by which its apps refer to it.
  for (const { service, uses = {} } of deployments) {
    const { definition = '' } = definitions.find((each) => each.service === service) ?? {}
    for (const [, key = ''] of definition.matchAll(/(?:\{url:|"s3":")([\w-]+)/g)) {
      const { service: database } = parseUse(uses[`url-${key}`] ?? uses[key] ?? '')
      if (keys.has(database)) keys.set(database, key)
    }
  }
  const services: Record<string, unknown> = {}
  for (const deployment of deployments) {
    const { service, artifact: digest } = deployment
    const { artifact } = await session.call('GET /api/artifacts/{digest}', { params: { digest } })
    const recorded = definitions.find((each) => each.service === service)
    if (!recorded && artifact?.container?.network === owner && owner !== undefined)
      throw usageError(`${service} was deployed from a Compose file, which already describes it`)
    const { image, port } = artifact?.container ?? {}
    const guessed =
      image === undefined
        ? { path: deployments.length > 1 ? (deployment.source?.path ?? service) : '.', port }
        : { image, port }
    if (!recorded && image === undefined)
      note(`${service}: assuming that its folder is "${guessed.path}". Its manifest.json still applies`)
    if (recorded && recorded.artifact !== digest)
      note(`${service} runs another bundle than its last deploy, so check "command" and "path"`)
    const { env } = await session.call('GET /api/deployments/{service}/env', { params: { service } })
    const routed = hosts.filter((host) => host.service === service)
    const definition = recorded ? (JSON.parse(recorded.definition) as Record<string, unknown>) : guessed
    services[keys.get(service) as string] = {
      ...exportedKeys({
        project,
        keys,
        deployment,
        definition,
        env,
        hosts: routed,
        note,
      }),
      ...backupOf(service),
    }
  }
  cli.output.write(
    stringify(
      { name: project, undo, tasks: tasks && keys.get(tasks), services },
      { lineWidth: 0, aliasDuplicateObjects: false },
    ),
  )
}

async function deploymentsNamed(session: Session, names: readonly string[]): Promise<ApiDeployment[]> {
  const read = async (service: string): Promise<ApiDeployment> =>
    (await session.call('GET /api/deployments/{service}', { params: { service } })).deployment
  const found = new Map<string, ApiDeployment>()
  for (const name of names) {
    const some = await forServiceOrProject(session, name, {
      service: async () => [await read(name)],
      project: ({ services }) => Promise.all(services.map(read)),
    })
    for (const deployment of some) found.set(deployment.service, deployment)
  }
  if (found.size === 0) throw usageError(`${names.join(', ')} has no services to export`)
  return [...found.values()]
}
