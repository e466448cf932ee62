import { type Command, Option } from '@commander-js/extra-typings'
import type { ApiGateway } from '../../../api/types.ts'
import type { CliContext } from '../../../client/context.ts'
import {
  type ActionWrapper,
  collectList,
  type FlagsOf,
  subcommand,
  wholeNumber,
  withReport,
} from '../../../client/options.ts'
import { showRows } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'
import { connect, type Session } from '../../../client/session/connect.ts'
import { gatewayWarnings } from '../../../client/session/host-coverage.ts'

const POLL_MS = 250
const POLLS_MAX = 40
const PLAN_STATES = { pending: ', changes not confirmed', unsaved: ', changes not stored' } as const

function port<Usage extends string>(flag: Usage, description: string) {
  return new Option(flag, description).argParser(wholeNumber(1, 65_535))
}

export function register(command: Command, wrap: ActionWrapper): void {
  withReport(command).action(wrap(listGateways))
  addGatewaysCommand(command).action(wrap(addGateways))
  removeGatewaysCommand(command).action(wrap(removeGateways))
}

/** `p2p gateways` */
async function listGateways(cli: CliContext, flags: FlagsOf<typeof withReport>): Promise<void> {
  const session = await connect(cli, flags)
  const { gateways, former = [] } = await session.call('GET /api/gateways')
  await showRows(
    cli,
    flags.output,
    gateways,
    [
      { title: 'NODE', value: (gateway) => gateway.node_id },
      { title: 'HTTP', value: (gateway) => gateway.http_port, align: 'right' },
      { title: 'HTTPS', value: (gateway) => gateway.https_port, align: 'right' },
      { title: 'STATE', value: stateText },
      { title: 'TRUSTED PROXIES', value: (gateway) => gateway.trusted_proxies.join(', ') || undefined },
      { title: 'PROXY PROTOCOL', value: (gateway) => gateway.proxy_protocol?.join(', ') },
    ],
    'No gateways. Add one with "p2p gateways add NODE"',
  )
  if (flags.output === 'table') for (const line of gatewayWarnings({ gateways })) cli.stderr.write(`${line}\n`)
  for (const { node_id: nodeId } of former.filter(({ has_rejoined: hasRejoined }) => hasRejoined)) {
    const node = plain(nodeId)
    cli.stderr.write(
      `warning: ${node} stopped being a gateway when it was revoked or removed. To undo that: p2p gateways add ${node}. To accept it: p2p gateways remove ${node}\n`,
    )
  }
}

function stateText({ state, problem, plan_state: plan, withdrawal }: ApiGateway): string | undefined {
  if (problem === undefined && withdrawal !== undefined) return 'leaving DNS'
  if (problem !== undefined || state !== 'running') return problem ?? state
  return `accepting requests${plan ? PLAN_STATES[plan] : ''}`
}

const addGatewaysCommand = (command: Command) =>
  subcommand(command, 'add <node...>', 'Make nodes accept external HTTP and HTTPS requests')
    .addOption(port('--http-port <port>', 'HTTP port (default: 80)'))
    .addOption(port('--https-port <port>', 'HTTPS port (default: 443)'))
    .option(
      '--trust-proxy <range>',
      'trust X-Forwarded-For from this HTTP proxy or CDN (address or CIDR; repeatable)',
      collectList,
    )
    .option('--no-trust-proxy', 'do not trust any proxy')
    .option(
      '--proxy-protocol <range>',
      'require a PROXY protocol header from this TCP load balancer (address or CIDR; repeatable)',
      collectList,
    )
    .option('--no-proxy-protocol', 'do not accept the PROXY protocol')
    .addHelpText(
      'after',
      '\nExamples:\n  p2p gateways add edge-1 edge-2\n  p2p gateways add edge-1 --http-port 8080 --https-port 8443 --trust-proxy 127.0.0.1\n  p2p gateways add edge-1 edge-2 --proxy-protocol 10.0.0.5\n',
    )

/** `p2p gateways add NODE…`. @returns 1 if any gateway cannot open its ports */
async function addGateways(
  cli: CliContext,
  nodes: readonly string[],
  flags: FlagsOf<typeof addGatewaysCommand>,
): Promise<number> {
  const session = await connect(cli, flags)
  let failed = 0
  for (const node of nodes) {
    const gateway = await session.call('PUT /api/gateways/{id}', {
      params: { id: node },
      body: {
        http_port: flags.httpPort,
        https_port: flags.httpsPort,
        trusted_proxies: flags.trustProxy === false ? [] : flags.trustProxy,
        proxy_protocol: flags.proxyProtocol === false ? [] : flags.proxyProtocol,
      },
    })
    const { state = 'running', problem } = await waitUntilSettled(cli, session, gateway)
    const proxies =
      gateway.trusted_proxies.length > 0 ? ` (trusted proxies: ${plain(gateway.trusted_proxies.join(', '))})` : ''
    const balancers = gateway.proxy_protocol
      ? ` (PROXY protocol from: ${plain(gateway.proxy_protocol.join(', '))})`
      : ''
    const ports = `ports ${gateway.http_port} and ${gateway.https_port}${proxies}${balancers}`
    const text = {
      running: `is accepting requests on ${ports}`,
      starting: `is starting on ${ports}. Check its state with "p2p gateways"`,
      failed: `cannot accept requests yet: ${plain(problem ?? '')}`,
      drained: `will accept requests on ${ports} after "p2p undrain ${plain(node)}"`,
      away: `will accept requests on ${ports} when it is back online`,
    }[state]
    cli.stderr.write(`${plain(node)} ${text}\n`)
    if (state === 'failed') failed++
  }
  if (flags.trustProxy && !flags.proxyProtocol) {
    cli.stderr.write(
      'Trusted proxies must set X-Forwarded-For themselves. Behind a TCP load balancer, clients could forge it: use --no-trust-proxy --proxy-protocol RANGE instead\n',
    )
  }
  if (flags.proxyProtocol && flags.proxyProtocol.some((range) => range.endsWith('/0'))) {
    cli.stderr.write(
      "warning: with a /0 range, anyone who can reach the gateway's ports can claim any address and pass --allow. List only your load balancer, or block all others in a firewall\n",
    )
  }
  return failed === 0 ? 0 : 1
}

/** Polls until the gateway has left the `starting` state, or the attempts run out. */
async function waitUntilSettled(cli: CliContext, session: Session, gateway: ApiGateway): Promise<ApiGateway> {
  const { signal } = new AbortController()
  for (let attempt = 0; attempt < POLLS_MAX; attempt++) {
    const { gateways } = await session.call('GET /api/gateways')
    const now = gateways.find(({ node_id: id }) => id === gateway.node_id) ?? gateway
    if (now.state !== 'starting') return now
    await cli.pause(POLL_MS, signal)
  }
  return gateway
}

const removeGatewaysCommand = (command: Command) =>
  subcommand(command, 'remove <node...>', 'Stop nodes from accepting external requests')

/** `p2p gateways remove NODE…` */
async function removeGateways(
  cli: CliContext,
  nodes: readonly string[],
  flags: FlagsOf<typeof removeGatewaysCommand>,
): Promise<void> {
  const session = await connect(cli, flags)
  for (const node of nodes) {
    await session.call('DELETE /api/gateways/{id}', { params: { id: node } })
    cli.stderr.write(`${plain(node)} is no longer a gateway\n`)
  }
}
