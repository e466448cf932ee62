import type { Command, CommandUnknownOpts } from '@commander-js/extra-typings'

/** The commands that `p2p --help` shows, in the order in which a new user needs them. */
const EVERYDAY: Readonly<Record<string, readonly string[]>> = {
  'Get started:': ['local', 'setup', 'login', 'init'],
  'Deploy:': ['secrets', 'plan', 'deploy', 'rollback'],
  'Inspect:': ['status', 'services', 'logs', 'why'],
  'Operate:': ['restart', 'exec', 'hosts', 'backups', 'nodes'],
}

const OVERVIEW_END = `Run a node:
  p2p --config coordinator.yaml            start the first node
  p2p token create                         create a token for a new machine
  p2p --config worker.yaml --join TOKEN    start a worker and join the cluster
  sudo p2p service install --config FILE   start a node at boot

"p2p COMMAND --help" explains a command. "p2p help --all" lists all commands and
the options of a node. "p2p --version" prints the version.
`

const EXAMPLES = `
Examples:
  p2p --config config/coordinator.yaml                      start a coordinator
  p2p token create                                          create a join token (on the coordinator)
  p2p --config config/worker.yaml --join P2P1-…             start a worker and join the cluster
  p2p login && p2p nodes                                    sign in and list the nodes
  p2p init --from . && p2p deploy                           deploy the application in this folder
  p2p call system/get_system_info --node worker-1           call a service on a node
  p2p doctor --config config/worker.yaml                    diagnose problems

Exit codes: 0 success, 1 failure, 2 usage or configuration error, 75 temporary failure,
77 permission denied, 78 corrupt data.
`

/** Commands that are easily confused, each with what it is for. The help of each one names the others of its set. */
const LOOK_ALIKES: readonly Readonly<Record<string, string>>[] = [
  { service: "run this machine's node as a system service", services: 'list the services of the cluster' },
  { export: 'print the settings of services as a p2p.yaml', 'data export': "save a service's data as a tar file" },
  { jobs: 'programs that run once or on a schedule', tasks: 'queued calls to the methods of services' },
  { backups: 'back up the data of services', 'storage backup': "back up the coordinator's own state" },
  {
    'backups restore': 'restore the data of a service or project from a backup',
    'data restore': 'return to data that a move, an import or a restore set aside',
    'storage restore': "restore the coordinator's own state from a backup",
  },
  {
    recovery: 'confirm the state of a coordinator that was restored from a backup',
    'coordinators recover': 'continue after a majority of the coordinators is lost',
  },
]

/**
 * Adds `p2p help` and the pointers between similar commands. Call it after adding the other commands.
 * @param showsAll whether the program's own help lists everything, instead of the everyday commands
 */
export function addHelp(program: Command, showsAll: boolean): void {
  if (showsAll) program.addHelpText('after', EXAMPLES)
  else program.helpInformation = () => overview(program)
  for (const set of LOOK_ALIKES) {
    for (const path of Object.keys(set)) {
      const others = Object.entries(set).filter(([other]) => other !== path)
      const lines = others.map(([other, purpose]) => `  ${`p2p ${other}`.padEnd(26)}${purpose}`)
      commandAt(program, path.split(' '))?.addHelpText('after', `\nSee also:\n${lines.join('\n')}`)
    }
  }
  // Commander's own help command takes no options and only one word.
  program
    .helpCommand(false)
    .command('help')
    .description('Show help for a command')
    .helpGroup('Other commands:')
    .argument('[command...]')
    .option('--all', 'list all commands and the options of a node')
    .action((words, { all }, help) => {
      if (all && words.length > 0) help.error('error: --all cannot be combined with a command')
      const command = commandAt(program, words) ?? program.error(`error: unknown command '${words.join(' ')}'`)
      command.help()
    })
}

/** Words after a command without subcommands are its arguments, as in `p2p help logs shop`. */
function commandAt(command: CommandUnknownOpts, [word, ...rest]: readonly string[]): CommandUnknownOpts | undefined {
  if (word === undefined) return command
  const child = command.commands.find((each) => each.name() === word)
  if (child) return commandAt(child, rest)
  return command.registeredArguments.length > 0 ? command : undefined
}

function overview(program: Command): string {
  const groups = Object.entries(EVERYDAY).map(([heading, names]) => {
    const lines = names.map((name) => `  ${name.padEnd(10)}${commandAt(program, [name])?.description()}\n`)
    return `${heading}\n${lines.join('')}`
  })
  return ['Usage: p2p <command> [options]\n', `${program.description()}\n`, ...groups, OVERVIEW_END].join('\n')
}
