import { type Command, Option } from '@commander-js/extra-typings'
import { checkNewPassword, isUserName } from '../../../base/secrets/account-rules.ts'
import { usageError } from '../../../base/errors.ts'
import { parseDefaultDomain } from '../../../base/net/default-host.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, collect, collectChoice, type FlagsOf } from '../../../client/options.ts'
import { plain } from '../../../client/terminal/style.ts'
import { DEFAULT_PROFILE, readLogin } from '../../../client/session/sign-in/login-file.ts'
import { givenAlertUrl } from '../../../machines/client/setup/alert-target.ts'
import { configMistake, LETS_ENCRYPT, newConfig } from '../../../machines/client/setup/node-settings.ts'
import { PROGRAMS, type SetupRequest } from '../../../machines/client/setup/request.ts'
import { setUp } from '../../../machines/client/setup/setup.ts'
import { isDestination } from '../../../machines/client/setup/ssh.ts'
import { isNodeId } from '../../../base/cluster/identity.ts'

export function register(command: Command, wrap: ActionWrapper): void {
  setupCommand(command).action(wrap(setup))
}

type SetupFlags = FlagsOf<typeof setupCommand>

const setupCommand = (command: Command) =>
  command
    .argument('<machines...>')
    .option('--email <address>', "get certificates from Let's Encrypt, with this contact address")
    .option('--domain <domain>', 'give new projects the host PROJECT.DOMAIN')
    .option('--acme-directory <url>', 'with --email: use this certificate authority instead')
    .option(
      '--backup-to <destination>',
      'where backups go: a mounted directory or s3://BUCKET/FOLDER (default: another machine)',
    )
    .addOption(
      new Option(
        '--coordinators <count>',
        'number of coordinators (default: 3 with three or more machines, otherwise 1)',
      ).choices(['1', '3', '5', '7']),
    )
    .option(
      '--without <name>',
      `do not install or use this program: ${PROGRAMS.join(', ')} (repeatable)`,
      collectChoice(PROGRAMS),
    )
    .option(
      '--admin <name>',
      'admin to create and sign in as (default: your user name; password: generated, or P2P_USER_PASSWORD)',
    )
    .option('--replace <node>', 'let an empty machine take the place of this lost node (repeatable)', collect)
    .option('--without-data', 'with --replace: give up data that has no backup, and start its services empty')
    .option(
      '--restore <source>',
      'restore a lost cluster from a mounted directory, s3://BUCKET/FOLDER or node:NAME (env: P2P_RECOVERY_KEY)',
    )
    .option('--profile <name>', 'save the login under this profile name')
    .option('--dry-run', 'check the machines and show the plan, without changing anything')
    .option('-y, --yes', 'skip the confirmation prompt')
    .addHelpText(
      'after',
      `
Name each machine as you would for ssh, as root or as a user with sudo. It must
run Debian 12, Ubuntu 24.04 or later; Debian 13 and Ubuntu 24.04 are
recommended. Run the command again to resume or repair, or with one more
machine to add it.

It asks where to send alerts. With --yes, set P2P_ALERT_URL instead.

Examples:
  p2p setup root@203.0.113.1 root@203.0.113.2 root@203.0.113.3 --email ops@shop.example
  p2p setup ubuntu@web-1 --without docker
  p2p setup root@203.0.113.1 root@203.0.113.9 root@203.0.113.3 --replace web-2
  p2p setup root@203.0.113.7 --restore /mnt/nas
`,
    )

/** `p2p setup USER@HOST…` */
async function setup(cli: CliContext, machines: string[], flags: SetupFlags): Promise<void> {
  if (cli.platform === 'win32') throw usageError('p2p setup needs the ssh of Linux or macOS. On Windows, run it in WSL')
  for (const [index, machine] of machines.entries()) {
    if (!isDestination(machine))
      throw usageError(
        `"${plain(machine)}" is not a machine. Write USER@HOST, ssh://USER@HOST:PORT or a name from ~/.ssh/config`,
      )
    if (machines.indexOf(machine) < index) throw usageError(`${machine} is named twice. Name each machine once`)
  }
  await setUp(cli, machines, requestOf(cli, flags), flags)
}

function requestOf(cli: CliContext, flags: SetupFlags): SetupRequest {
  const { email, acmeDirectory: directory, backupTo, without = [], profile = DEFAULT_PROFILE } = flags
  const { environment } = cli
  if (directory !== undefined && email === undefined) throw usageError('--acme-directory requires --email')
  if (email !== undefined) checkSetting('--email', { acme: { directory: LETS_ENCRYPT, email } })
  if (directory !== undefined) checkSetting('--acme-directory', { acme: { directory } })
  if (backupTo !== undefined) {
    if (!/^(\/|s3:\/\/)\P{Cc}*$/u.test(backupTo))
      throw usageError('Invalid --backup-to: expected an absolute path or s3://BUCKET/FOLDER')
    if (/^\/((var\/)?tmp|usr|etc|boot|root)(\/|$)/.test(backupTo))
      throw usageError(`Invalid --backup-to: a node cannot keep files in ${backupTo}. Use a directory such as /mnt/nas`)
    checkSetting('--backup-to', { backup: { every: '6h', to: backupTo } })
  }
  const login = readLogin(cli, profile)
  const usual = [login?.role === 'admin' ? login.name : undefined, environment.USER?.toLowerCase()]
  const admin =
    flags.admin ?? usual.find((name) => name !== undefined && name !== 'root' && isUserName(name)) ?? 'admin'
  if (!isUserName(admin))
    throw usageError(`Invalid --admin "${plain(admin)}": use a name of lowercase letters and digits, such as ada`)
  if (environment.P2P_USER_PASSWORD !== undefined) checkNewPassword(environment.P2P_USER_PASSWORD, admin)
  givenAlertUrl(cli)
  const s3Credentials = ['AWS_ACCESS_KEY_ID', 'AWS_SECRET_ACCESS_KEY', 'AWS_SESSION_TOKEN'].flatMap((name) =>
    environment[name] ? [[name, environment[name]] as const] : [],
  )
  return {
    without,
    coordinators: flags.coordinators && Number(flags.coordinators),
    acme: email === undefined ? undefined : { directory, email },
    domain: flags.domain === undefined ? undefined : parseDefaultDomain(flags.domain),
    backupTo,
    s3Credentials: Object.fromEntries(s3Credentials),
    ...repairOf(flags),
    admin,
    profile,
  }
}

function repairOf({ replace, withoutData, restore }: SetupFlags): Partial<SetupRequest> {
  if (withoutData && !replace) throw usageError('--without-data requires --replace')
  if (replace && restore !== undefined)
    throw usageError('--replace and --restore cannot be used together. Use --restore only if all coordinators are lost')
  const invalid = replace?.find((name) => !isNodeId(name))
  if (invalid !== undefined)
    throw usageError(`Invalid --replace "${plain(invalid)}": expected a name that "p2p nodes" lists`)
  if (restore !== undefined) {
    if (!/^(\/|s3:\/\/|node:)\P{Cc}*$/u.test(restore))
      throw usageError('Invalid --restore: expected an absolute path on the machines, s3://BUCKET/FOLDER or node:NAME')
    if (restore.startsWith('s3:')) checkSetting('--restore', { backup: { every: '6h', to: restore } })
  }
  return { replace: replace && [...new Set(replace)], withoutData, restore }
}

/** Validates a flag as the node will validate its key. */
function checkSetting(flag: string, settings: Record<string, unknown>): void {
  const mistake = configMistake(newConfig('node', undefined, settings))
  if (mistake !== undefined) throw usageError(`Invalid ${flag}: ${mistake.replace(/^.*?:\d+:\d+: /s, '')}`)
}
