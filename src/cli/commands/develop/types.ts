import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { resolve } from 'node:path'
import type { Command } from '@commander-js/extra-typings'
import { CliError } from '../../../base/errors.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, withConnection } from '../../../client/options.ts'
import { connect } from '../../../client/session/connect.ts'
import { findService } from '../../../client/session/find-service.ts'
import { clientTypes } from '../../typescript/client-types.ts'

const CHANGED = 3

export function register(command: Command, wrap: ActionWrapper): void {
  writeTypesCommand(command).action(wrap(writeTypes))
}

const writeTypesCommand = (command: Command) =>
  withConnection(command.argument('[services...]'))
    .option('--file <file>', 'output file (default: stdout)')
    .option('--check', 'do not write; exit with 3 if the file is out of date')
    .addHelpText(
      'after',
      `
By default, generates types for every running service that has public methods.

Examples:
  p2p types --file services.ts                    then: const services = this.proxy as ClusterServices
  p2p types library greeter
  p2p types --file services.ts --check            detect service changes in CI
`,
    )

/**
 * `p2p types`: generates TypeScript types for the services running in the cluster.
 * @returns 3 if `--check` finds the file out of date
 */
async function writeTypes(cli: CliContext, names: string[], flags: FlagsOf<typeof writeTypesCommand>): Promise<number> {
  const session = await connect(cli, flags)
  const text = clientTypes(await chosenServices(session, names), `cluster ${session.login.cluster}`)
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
    cli.stderr.write(`${flags.file} is out of date. Run "p2p types --file ${flags.file}"\n`)
    return CHANGED
  }
  writeFileSync(path, text)
  cli.stderr.write(`Wrote ${flags.file}\n`)
  return 0
}

async function chosenServices(session: Awaited<ReturnType<typeof connect>>, names: readonly string[]) {
  if (names.length > 0) return Promise.all(names.map((name) => findService(session, name)))
  const { nodes } = await session.call('GET /cluster/nodes')
  const running = nodes
    .filter(({ status }) => status === 'alive')
    .flatMap(({ services }) => Object.entries(services))
    // A service without methods, such as a program in another language, has no types.
    .filter(([, { methods }]) => methods.length > 0)
    .map(([name]) => name)
  return Promise.all([...new Set(running)].map((name) => findService(session, name)))
}
