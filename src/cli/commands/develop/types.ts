import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, resolve } from 'node:path'
import type { Command } from '@commander-js/extra-typings'
import { CliError } from '../../../base/errors.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, withConnection } from '../../../client/options.ts'
import { connect } from '../../../client/session/connect.ts'
import { findLocalProject } from '../../../project-file/project/local-project.ts'
import { linkPackageIfMissing } from '../../develop/link-package.ts'
import { clientTypes } from '../../typescript/client-types.ts'
import { fetchClient } from '../../typescript/fetch-client.ts'
import { typedServices } from '../../typescript/typed-services.ts'

const CHANGED = 3

export function register(command: Command, wrap: ActionWrapper): void {
  writeTypesCommand(command).action(wrap(writeTypes))
}

const writeTypesCommand = (command: Command) =>
  withConnection(command.argument('[services...]'))
    .option('--file <file>', 'output file (default: stdout)')
    .option('--fetch', 'write a client for programs, which calls {url:NAME} and needs only fetch')
    .option('--environment <name>', 'describe the services of this environment of p2p.yaml')
    .option('--check', 'do not write; exit with 3 if the file is out of date')
    .addHelpText(
      'after',
      `
By default, generates types for every running service that has public methods.

In or below the folder of a p2p.yaml, the file also types proxy.KEY for the project's
services, including their private methods. Add it to the files in your tsconfig.json.

Examples:
  p2p types --file services.ts                    then: const services = this.proxy as ClusterServices
  p2p types --file services.ts --profile dev      while p2p dev runs
  p2p types stock --fetch --file web/stock.ts     then: createStockClient(process.env.STOCK_URL)
  p2p types --file services.ts --check            detect service changes in CI
`,
    )

/**
 * `p2p types`: generates TypeScript types for the services running in the cluster.
 * @returns 3 if `--check` finds the file out of date
 */
async function writeTypes(cli: CliContext, names: string[], flags: FlagsOf<typeof writeTypesCommand>): Promise<number> {
  const project = findLocalProject(cli, cli.workingDirectory, flags.environment)
  if (!project && flags.environment !== undefined)
    throw new CliError('P2P_CLI_USAGE', "--environment requires a p2p.yaml. Run the command in the project's folder")

  const session = await connect(cli, flags)
  const { services, missingKeys } = await typedServices(session, names, project)
  if (missingKeys.length > 0) {
    const fix = 'Deploy the project, or start "p2p dev" and add --profile dev'
    cli.stderr.write(`warning: no types for ${missingKeys.join(', ')}: not running in ${project?.name}. ${fix}\n`)
  }

  const generate = flags.fetch ? fetchClient : clientTypes
  const text = generate(services, `cluster ${session.login.cluster}`)
  if (flags.file === undefined) {
    if (flags.check === true) throw new CliError('P2P_CLI_USAGE', '--check requires --file')
    cli.output.write(text)
    return 0
  }
  const path = resolve(cli.workingDirectory, flags.file)
  if (existsSync(path) && readFileSync(path, 'utf8') === text) {
    cli.stderr.write(`${flags.file} is up to date\n`)
    return 0
  }
  if (flags.check === true) {
    cli.stderr.write(`${flags.file} is out of date. Run the command again without --check\n`)
    return CHANGED
  }
  writeFileSync(path, text)
  // A file that a project's services share is outside their folders, which have their own links.
  if (project && !flags.fetch) linkPackageIfMissing(dirname(path))
  cli.stderr.write(`Wrote ${flags.file}\n`)
  return 0
}
