import type { Command } from '@commander-js/extra-typings'
import { type ActionWrapper, type FlagsOf, withUnlock } from '../../../client/options.ts'

export type RunFlags = FlagsOf<typeof runCommand>

/**
 * Registers the default action, which runs a node. This function is called for every `p2p` command, so the handler is loaded only when it is
 * needed.
 */
export function register(program: Command, wrap: ActionWrapper): void {
  runCommand(program).action(
    wrap(async (cli, flags: RunFlags) => (await cli.load(() => import('../../run-node.ts'))).run(cli, flags)),
  )
}

const runCommand = (program: Command) =>
  withUnlock(program.optionsGroup('Run a node:').option('--config <file>', 'node config file (YAML)'))
    .option('--coord <addresses>', 'coordinator addresses, HOST:PORT[,HOST:PORT …] (overrides coordinator_addresses)')
    .option('--join <token>', 'join token for a new worker (env: P2P_JOIN_TOKEN)')
    .option('--node-id <id>', 'node ID (overrides node_id)')
    .option('--port <port>', 'port to listen on (overrides port)')
    .option('--address <ip>', 'address to listen on (overrides bind_address)')
    .option('--advertise-address <host>', 'address that other nodes connect to (overrides advertise_address)')
    .option('--storage <path>', 'path of the vault (default: "vault" in state_directory)')
    .option('--redis-url <url>', 'Redis URL (overrides redis_url; env: P2P_REDIS_URL)')
    .option('-v, --verbose', 'enable debug logging')
    .optionsGroup('Other options:')
