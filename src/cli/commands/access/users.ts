import { type Command, Option } from '@commander-js/extra-typings'
import type { ApiInvitedUser, ApiUser, ApiUsers } from '../../../api/types.ts'
import { GRANTED_ROLES, type GrantedRole, grantText, SERVICE_ACCOUNT_RIGHTS } from '../../../base/cluster/identity.ts'
import { usageError } from '../../../base/errors.ts'
import { confirm } from '../../../client/confirm.ts'
import type { CliContext } from '../../../client/context.ts'
import {
  type ActionWrapper,
  collect,
  descriptorOption,
  type FlagsOf,
  optionSet,
  subcommand,
  withConnection,
  withOutput,
  withReport,
} from '../../../client/options.ts'
import { relativeTime } from '../../../base/text/relative-time.ts'
import { type OutputFormat, show, showRows } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'
import { reportUnreachableGateways } from '../../../client/session/host-coverage.ts'
import { connect, type Session } from '../../../client/session/connect.ts'
import { userPassword } from '../../../client/session/sign-in/new-password.ts'
import { rootFingerprint } from '../../../client/session/sign-in/sign-in-by-name.ts'
import { warnOfConfinement } from './confinement-warning.ts'

type ProviderUser = NonNullable<ApiUsers['signed_in_by_provider']>[number]

type PasswordFlags = FlagsOf<typeof withPassword>

const withPassword = optionSet((command) =>
  command
    .option('--password', 'set a password instead of creating an invitation; prompts twice (env: P2P_USER_PASSWORD)')
    .addOption(descriptorOption('--password-fd <n>', 'read the password from this file descriptor')),
)

const withProjects = optionSet((command) =>
  command
    .option(
      '--project <name>',
      'limit the access to this project, or to an environment such as shop-staging (repeatable)',
      collect,
    )
    .option(
      '--view <project>',
      'with --project: also let the user view this project, or "*" for all (repeatable)',
      collect,
    )
    .option('--create-projects', 'let the user create projects, which they then own')
    .option('--allow-new', 'accept a project that has not been deployed yet')
    .addOption(
      new Option(
        '--all-projects',
        'give the role for the whole cluster, which is the default for a new user',
      ).conflicts(['project', 'view', 'createProjects']),
    ),
)

export function register(command: Command, wrap: ActionWrapper): void {
  withReport(command).action(wrap(listUsers))
  withOutput(subcommand(command, 'list', 'List users and service accounts')).action(wrap(listUsers))
  addUserCommand(command).action(wrap(addUser))
  setUserRoleCommand(command).action(wrap(setUserRole))
  resetUserCommand(command).action(wrap(resetUser))
  removeUserCommand(command).action(wrap(removeUser))
  command.addHelpText(
    'after',
    `
Examples:
  p2p users add ada --role admin                  print an invitation link for Ada
  p2p users add bo --role operator --project shop
  p2p users add dee --role owner --project shop   also restores, invites and connects its repository
  p2p users add eli --role owner --create-projects
  p2p users add cy --role operator --project shop-staging --view shop
  p2p users add prometheus --program metrics > prometheus.token
  p2p users add build-server --program deploy > build-server.token
  p2p users add shop-ci --program deploy --service shop --service shop-staging
  p2p users add ci --program deploy --project shop
  p2p users set-role ada operator
  p2p users reset ada                             after a lost password or phone
`,
  )
}

/** `p2p users list` */
async function listUsers(cli: CliContext, flags: FlagsOf<typeof withReport>): Promise<void> {
  const session = await connect(cli, flags)
  const response = await session.call('GET /api/users')
  const { users, signed_in_by_provider: signedIn = [] } = response
  await showRows<ApiUser | ProviderUser>(
    cli,
    flags.output,
    [...users, ...signedIn],
    [
      { title: 'USER', value: (user) => user.name },
      { title: 'ROLE', value: (user) => (isUser(user) ? rightsOf(user) : grantText(user)) },
      {
        title: 'SIGN-IN METHOD',
        value: (user) => (isUser(user) ? signInMethodsOf(user, cli.wallMs()) : 'OpenID Connect'),
      },
      { title: 'SESSIONS', value: (user) => user.sessions, align: 'right' },
      { title: 'ADDED', value: (user) => (isUser(user) ? relativeTime(user.created_at_ms, cli.wallMs()) : '') },
      { title: 'BY', value: (user) => (isUser(user) ? user.created_by : '') },
    ],
    'No users. Add one with "p2p users add NAME --role ROLE"',
  )
}

function isUser(one: ApiUser | ProviderUser): one is ApiUser {
  return 'created_at_ms' in one
}

function rightsOf(user: ApiUser): string {
  const { program, services, projects = [] } = user
  if (program === undefined) return grantText(user)
  const limits = services && [...projects.map((project) => `project ${project}`), ...services]
  return `${program}${limits ? ` (${limits.join(', ')})` : ''}`
}

function signInMethodsOf(user: ApiUser, nowMs: number): string {
  if (user.program !== undefined) return 'token (service account)'
  if (user.has_password) {
    const methods = [user.has_code ? 'password and code' : 'password', ...(user.passkeys > 0 ? ['passkey'] : [])]
    return methods.join(', ')
  }
  const { invitation_ends_ms: endMs } = user
  if (endMs === undefined) return 'none'
  return endMs > nowMs ? `invitation, expires ${relativeTime(endMs, nowMs)}` : 'invitation expired'
}

const addUserCommand = (command: Command) =>
  withPassword(
    withOutput(
      withConnection(
        withProjects(
          command
            .command('add <name>')
            .description('Add a user or service account and print its invitation link or token'),
        ),
      ),
    ),
  )
    .addOption(new Option('--role <role>', 'role of the user').choices(GRANTED_ROLES).default('viewer'))
    .addOption(
      new Option('--program <rights>', 'create a service account with these permissions and a non-expiring token')
        .choices(SERVICE_ACCOUNT_RIGHTS)
        .conflicts(['role', 'password', 'passwordFd', 'createProjects']),
    )
    .option('--service <name>', 'limit a deploy token to this service, its hosts and its secrets (repeatable)', collect)

/** `p2p users add NAME` */
async function addUser(cli: CliContext, name: string, flags: FlagsOf<typeof addUserCommand>): Promise<void> {
  const { role, program, service: services, project: projects } = flags
  if (services && program !== 'deploy') throw usageError('--service requires --program deploy')
  if (flags.view && program) throw usageError('--view is for users, so it cannot be used with --program')
  if (projects && program && !['deploy', 'previews', 'agent'].includes(program))
    throw usageError('--project requires --role, --program deploy, --program previews or --program agent')
  const session = await connect(cli, flags)
  if (projects && (program === undefined ? role !== 'viewer' : program === 'deploy'))
    await warnOfConfinement(cli, session, projects)

  const body =
    program === undefined
      ? { name, role, ...membershipOf(flags), ...(await passwordOf(cli, name, flags)) }
      : { name, program, ...(services && { services }), ...(projects && { projects }) }
  const created = await session.call('POST /api/users', { body })
  await showInvited(cli, session, created, flags.output, `Added: ${plain(name)}, ${plain(rightsOf(created.user))}`)
}

const resetUserCommand = (command: Command) =>
  withPassword(
    withOutput(
      subcommand(command, 'reset <name>', "Reset a user's password and second factor, or a service account's token"),
    ),
  ).option('-y, --yes', 'skip the confirmation prompt')

/** `p2p users reset NAME` */
async function resetUser(cli: CliContext, name: string, flags: FlagsOf<typeof resetUserCommand>): Promise<void> {
  if (!flags.yes)
    await confirm(cli, `This revokes the password, second factor and sessions (or token) of ${name}. Continue?`)
  const session = await connect(cli, flags)
  const body = await passwordOf(cli, name, flags)
  const created = await session.call('POST /api/users/{name}/reset', { params: { name }, body })
  await showInvited(cli, session, created, flags.output, `Reset: ${plain(name)}`)
  await reportUnreachableGateways(cli, session)
}

const setUserRoleCommand = (command: Command) =>
  withConnection(
    withProjects(
      command.command('set-role <name>').description("Change a user's role or projects, and revoke their sessions"),
    ),
  ).argument('<role>', GRANTED_ROLES.join(', '))

/** `p2p users set-role NAME ROLE` */
async function setUserRole(
  cli: CliContext,
  name: string,
  role: string,
  flags: FlagsOf<typeof setUserRoleCommand>,
): Promise<void> {
  const session = await connect(cli, flags)
  if (flags.project && role !== 'viewer') await warnOfConfinement(cli, session, flags.project)

  // The node validates the role.
  const user = await session.call('PUT /api/users/{name}/role', {
    params: { name },
    body: { role: role as GrantedRole, ...membershipOf(flags), ...(flags.allProjects && { projects: null }) },
  })
  cli.stderr.write(`${plain(name)} now has the role ${plain(grantText(user))}. Their existing sessions were revoked\n`)
  await reportUnreachableGateways(cli, session)
}

const removeUserCommand = (command: Command) =>
  subcommand(command, 'remove <name>', 'Remove a user or service account, revoking access within seconds').option(
    '-y, --yes',
    'skip the confirmation prompt',
  )

/** `p2p users remove NAME` */
async function removeUser(cli: CliContext, name: string, flags: FlagsOf<typeof removeUserCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const where = session.login.role === 'admin' ? '' : ' from the projects that you own'
  if (!flags.yes) await confirm(cli, `${name} will be removed${where} and signed out everywhere. Continue?`)
  await session.call('DELETE /api/users/{name}', { params: { name } })
  cli.stderr.write(`Removed${where}: ${plain(name)}\nChange any passwords and keys of apps that they know\n`)
  await reportUnreachableGateways(cli, session)
}

function membershipOf({ project: projects, view: views, allowNew, createProjects }: FlagsOf<typeof withProjects>) {
  if (!projects && (views ?? allowNew)) throw usageError(`${views ? '--view' : '--allow-new'} requires --project`)
  return {
    ...(projects && { projects: [...new Set(projects)] }),
    ...(views && { views: [...new Set(views)] }),
    ...(createProjects && { creates: true as const }),
    ...(allowNew && { allow_new: true }),
  }
}

async function passwordOf(
  cli: CliContext,
  name: string,
  { password, passwordFd }: PasswordFlags,
): Promise<{ password?: string }> {
  if (!password && passwordFd === undefined) return {}
  return { password: await userPassword(cli, `Password for ${name}`, { descriptor: passwordFd, isNew: true }) }
}

/** Writes the invitation link or service account token to stdout, and everything else to stderr. */
async function showInvited(
  cli: CliContext,
  session: Session,
  created: ApiInvitedUser,
  output: OutputFormat,
  said: string,
): Promise<void> {
  const { invitation, token } = created
  if (token !== undefined) {
    await show(cli, output, created, () => `${token}\n`)
    cli.stderr.write(`${said}
The token is shown only once. To revoke it: p2p users remove ${plain(created.user.name)}
Send it as "Authorization: Bearer TOKEN", or sign in with:
  p2p login ${session.url} --token-file FILE --fingerprint ${rootFingerprint(session.login.ca_certificate)}
`)
    return
  }
  const link = invitation && `${session.url}/dashboard#invitation=${invitation.secret}`
  const shown = link === undefined ? created : { ...created, invitation: { ...invitation, link } }
  await show(cli, output, shown, () => (link === undefined ? '' : `${link}\n`))
  cli.stderr.write(`${said}\n`)
  if (!invitation) return
  const end = relativeTime(invitation.ends_at_ms, cli.wallMs())
  cli.stderr.write(
    `Send the link to ${plain(created.user.name)} so that they can set a password. It works once and expires ${end}.\n`,
  )
}
