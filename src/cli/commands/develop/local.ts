import type { Command } from '@commander-js/extra-typings'
import type { GatewayInterfaces } from '../../../base/net/gateway-interfaces.ts'
import type { CliContext } from '../../../client/context.ts'
import { runLocalCluster } from '../../local/local-cluster.ts'
import { LOCAL_DIRECTORY } from '../../local/screen.ts'
import type { ActionWrapper, FlagsOf } from '../../../client/options.ts'

export function register(command: Command, wrap: ActionWrapper): void {
  localCommand(command).action(wrap(local))
}

const localCommand = (command: Command) =>
  command
    .description('Run a test cluster (a coordinator and two workers) on this machine')
    .option('--directory <path>', "directory for the nodes' state", LOCAL_DIRECTORY)
    .option('--workers <count>', 'number of workers, 1 to 8', '2')
    .option('--example', 'also add a gateway and deploy an example app, as npm start does')
    .option('--expose', 'let other machines open the sites: gateways listen on all network interfaces')
    .option('--no-expose', 'keep even a gateway on ports 80 and 443 on loopback')
    .addHelpText(
      'after',
      '\nThe nodes listen only on 127.0.0.1, on the first free ports from 8001.\nA gateway, such as that of --example, listens only on 127.0.0.1 and ::1,\nunless you pass --expose or add it on ports 80 and 443.\nAs root, the nodes install the nftables table "inet p2p", which closes the ports of programs.\nCtrl-C stops all nodes. They keep their identities for the next start.\n',
    )

/** `p2p local`: runs a test cluster on this machine. Also used by `npm start`. */
function local(
  _cli: CliContext,
  { directory, workers, example, expose }: FlagsOf<typeof localCommand>,
): Promise<number> {
  return runLocalCluster({
    directory,
    workers: Number(workers),
    hasExample: example === true,
    gatewayInterfaces: interfacesFor(expose),
  })
}

function interfacesFor(expose: boolean | undefined): GatewayInterfaces {
  if (expose === undefined) return 'auto'
  return expose ? 'all' : 'loopback'
}
