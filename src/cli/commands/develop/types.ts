import { existsSync, realpathSync, writeFileSync } from 'node:fs'
import { dirname, resolve } from 'node:path'
import type { Command } from '@commander-js/extra-typings'
import { usageError } from '../../../base/errors.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, withConnection } from '../../../client/options.ts'
import { connect } from '../../../client/session/connect.ts'
import { findLocalProject, type LocalProject } from '../../../project-file/project/local-project.ts'
import { linkPackageIfMissing } from '../../develop/link-package.ts'
import { clientTypes, type TypedService } from '../../typescript/client-types.ts'
import { fetchClient } from '../../typescript/fetch-client.ts'
import { describeSources } from '../../typescript/source-services.ts'
import { isUpToDate, projectTypes } from '../../typescript/types-file.ts'
import { typedServices } from '../../typescript/typed-services.ts'

const CHANGED = 3

type Flags = FlagsOf<typeof writeTypesCommand>

export function register(command: Command, wrap: ActionWrapper): void {
  writeTypesCommand(command).action(wrap(writeTypes))
}

const writeTypesCommand = (command: Command) =>
  withConnection(command.argument('[services...]'))
    .option('--file <file>', 'output file (default: stdout)')
    .option('--fetch', 'write a client for programs, which calls {url:NAME} and needs only fetch')
    .option('--environment <name>', 'describe the services of this environment of p2p.yaml')
    .option('--running', 'describe the running services instead of the source, as --url and --profile do')
    .option('--check', 'do not write; exit with 3 if the file is out of date')
    .addHelpText(
      'after',
      `
In or below the folder of a p2p.yaml, it reads the source of the project's services, and
needs no cluster. With the file in your tsconfig.json, a wrong service, method, topic or
payload fails tsc. p2p dev and p2p test keep the file up to date.

With names, it writes only those services, and asks the cluster for any outside the
project. Without a p2p.yaml, it writes every running service that has public methods.

Examples:
  p2p types --file services.ts                    then: service.proxy.stock.reserve(…)
  p2p types --file services.ts --check            detect an outdated file in CI
  p2p types billing-api --file billing.ts         add a service of another project
  p2p types stock --fetch --file web/stock.ts     then: createStockClient(process.env.STOCK_URL)
`,
    )

/**
 * `p2p types`: generates TypeScript types for a project's services, or for those running in the cluster.
 * @returns 3 if `--check` finds the file out of date
 */
async function writeTypes(cli: CliContext, names: string[], flags: Flags): Promise<number> {
  const project = findLocalProject(cli, cli.workingDirectory, flags.environment)
  if (!project && flags.environment !== undefined)
    throw usageError("--environment requires a p2p.yaml. Run the command in the project's folder")

  if (flags.check === true && flags.file === undefined) throw usageError('--check requires --file')

  const path = flags.file === undefined ? undefined : resolve(cli.workingDirectory, flags.file)
  const folder = path === undefined ? cli.workingDirectory : dirname(path)
  if (!existsSync(folder))
    throw usageError(`Cannot write ${flags.file}, because its folder does not exist. Create it first`)

  const text = await generate(cli, names, flags, project, realpathSync(folder))
  if (path === undefined) {
    cli.output.write(text)
    return 0
  }

  // A file that a project's services share is outside their folders, which have their own links.
  if (project && !flags.fetch) linkPackageIfMissing(folder)
  if (isUpToDate(path, text)) {
    cli.stderr.write(`${flags.file} is up to date\n`)
    return 0
  }
  if (flags.check === true) {
    cli.stderr.write(`${flags.file} is out of date. Run "${commandOf(names, flags)}"\n`)
    return CHANGED
  }
  writeFileSync(path, text)
  cli.stderr.write(`Wrote ${flags.file}\n`)
  return 0
}

/** @param folder where the file will be */
async function generate(
  cli: CliContext,
  names: readonly string[],
  flags: Flags,
  project: LocalProject | undefined,
  folder: string,
): Promise<string> {
  const readsSource = !flags.running && flags.url === undefined && flags.profile === undefined
  const own = readsSource ? (project?.services.filter(({ sdkFolder }) => sdkFolder !== undefined) ?? []) : []
  const isWhole = names.length === 0 && own.length > 0
  if (project && isWhole && !flags.fetch) return projectTypes(cli, project, folder)

  const named = names.map(
    (name) => own.find((each) => each.nameInCluster === name) ?? own.find(({ key }) => key === name) ?? name,
  )
  const described = isWhole ? own : [...new Set(named.filter((each) => typeof each !== 'string'))]
  const running = named.filter((each) => typeof each === 'string')

  const services: TypedService[] = project ? await describeSources(cli, project, described, folder) : []
  if (running.length > 0 || described.length === 0) services.push(...(await fromCluster(cli, running, flags, project)))
  return flags.fetch
    ? fetchClient(services)
    : clientTypes(services, { addsOthers: project !== undefined && names.length > 0 })
}

async function fromCluster(
  cli: CliContext,
  names: readonly string[],
  flags: Flags,
  project: LocalProject | undefined,
): Promise<TypedService[]> {
  const { services, missingKeys } = await typedServices(await connect(cli, flags), names, project)
  if (missingKeys.length > 0) {
    const fix = 'Deploy the project, or read its source by leaving out --running, --url and --profile'
    cli.stderr.write(`warning: no types for ${missingKeys.join(', ')}: not running in ${project?.name}. ${fix}\n`)
  }
  return services
}

function commandOf(names: readonly string[], flags: Flags): string {
  const switches = (['fetch', 'running'] as const).flatMap((name) => (flags[name] ? `--${name}` : []))
  const options = (['environment', 'url', 'profile', 'file'] as const).flatMap((name) =>
    flags[name] === undefined ? [] : `--${name} ${flags[name]}`,
  )
  return ['p2p types', ...names, ...switches, ...options].join(' ')
}
