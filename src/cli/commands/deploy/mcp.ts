import { statSync } from 'node:fs'
import { resolve } from 'node:path'
import { type Command, Option } from '@commander-js/extra-typings'
import { usageError } from '../../../base/errors.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, withConnection } from '../../../client/options.ts'
import { connect } from '../../../client/session/connect.ts'
import { rootFingerprint } from '../../../client/session/sign-in/sign-in-by-name.ts'
import { CREATE_AGENT_TOKEN, withAgentToken } from '../../mcp/agent-token.ts'
import { CLIENTS, type ClusterVariables } from '../../mcp/setup/clients.ts'
import { setUpClient, skillText } from '../../mcp/setup/set-up-client.ts'

export function register(command: Command, wrap: ActionWrapper): void {
  mcpCommand(command).action(wrap(mcp))
}

const mcpCommand = (command: Command) =>
  withConnection(command)
    .addOption(
      new Option(
        '--setup <client>',
        "add the server and its skill to this client's files in the current folder instead",
      )
        .choices(['claude', 'cursor', 'codex'])
        .conflicts('print'),
    )
    .addOption(
      new Option('--print <file>', "print the MCP client's configuration, or the agent's skill file, instead").choices([
        'config',
        'skill',
      ]),
    )
    .addOption(
      new Option('--root <folder>', 'deploy only from within this folder (default: the current one)').conflicts([
        'setup',
        'print',
      ]),
    )
    .addOption(
      new Option('--no-test-sandbox', "run the agent's test with all your rights, as macOS and Windows must").conflicts(
        ['setup', 'print'],
      ),
    )
    .addHelpText(
      'after',
      `
The agent's client starts this command, and talks to it over standard input and output. It signs in
only with P2P_URL, P2P_FINGERPRINT, and P2P_TOKEN or else P2P_AGENT_TOKEN.

Examples:
  p2p users add helper --program agent --project shop
  p2p mcp --setup claude
  p2p mcp --print config
`,
    )

type McpFlags = FlagsOf<typeof mcpCommand>

/** `p2p mcp` */
async function mcp(cli: CliContext, flags: McpFlags): Promise<void> {
  if (flags.setup !== undefined) return setUpClient(cli, CLIENTS[flags.setup], await clusterVariables(cli, flags))
  if (flags.print === 'config') return printConfig(cli, flags)

  if ((flags.url ?? flags.profile) !== undefined)
    throw usageError('--url and --profile require --print config or --setup')
  if (flags.print === 'skill') return void cli.output.write(skillText())

  const workingDirectory = resolve(cli.workingDirectory, flags.root ?? '.')
  if (!statSync(workingDirectory, { throwIfNoEntry: false })?.isDirectory())
    throw usageError(`--root ${flags.root} is not a folder. Set it to the app's folder in the client's configuration`)

  const agent = withAgentToken({ ...cli, workingDirectory, trustsTests: !flags.testSandbox })
  const { serve } = await import('../../mcp/server.ts')
  await serve(agent)
}

async function printConfig(cli: CliContext, flags: McpFlags): Promise<void> {
  const cluster = await clusterVariables(cli, flags)
  cli.output.write(CLIENTS.claude.configure('', cluster))
  // P2P_TOKEN itself would also replace the user's login in their shell.
  cli.stderr.write(`Start the client with P2P_AGENT_TOKEN set to the token from: ${CREATE_AGENT_TOKEN}\n`)
}

async function clusterVariables(cli: CliContext, flags: McpFlags): Promise<ClusterVariables> {
  const fix = 'Unset P2P_TOKEN and P2P_FINGERPRINT, and run "p2p login". The agent\'s token belongs in P2P_AGENT_TOKEN'
  const session = await connect({ ...cli, tokenSource: { variable: 'P2P_TOKEN', fix } }, flags)

  const others = session.coordinatorUrls.filter((url) => url !== session.url)
  return {
    P2P_URL: session.url,
    ...(others.length > 0 && { P2P_FALLBACK_URLS: others.join(',') }),
    P2P_FINGERPRINT: rootFingerprint(session.login.ca_certificate),
  }
}
