import { realpathSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { type Command, Option } from '@commander-js/extra-typings'
import { usageError } from '../../../base/errors.ts'
import { isWithin } from '../../../base/system/is-within.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, inspectOption, wholeNumber } from '../../../client/options.ts'
import { serviceFolders } from '../../../project-file/develop/implicit-file.ts'
import { findLocalProject, type LocalProject } from '../../../project-file/project/local-project.ts'
import { requireFolder } from '../../../project-file/service/service-folder.ts'
import { DevSession } from '../../develop/dev-session.ts'
import { DevelopedProject } from '../../develop/developed-project.ts'
import { nodeConfig } from '../../develop/development-node.ts'
import { freeSitePorts } from '../../develop/local-sites.ts'
import { openBrowser } from '../../develop/open-browser.ts'

/** Debugger port of the first service, and the port that debuggers try by default. Each additional service uses the next port number. */
const INSPECT_PORT = 9_229

type Flags = FlagsOf<typeof devCommand>

export function register(command: Command, wrap: ActionWrapper): void {
  devCommand(command).action(wrap(dev))
}

const devCommand = (command: Command) =>
  command
    .argument('[directory]')
    .addOption(
      new Option('--port <port>', 'node port (default: the first free port from 8001)').argParser(
        wholeNumber(0, 65_535),
      ),
    )
    .addOption(
      new Option('--site-port <port>', 'port of the sites (default: the first free port from 3000)').argParser(
        wholeNumber(1, 65_535),
      ),
    )
    .option('--reset', 'delete the local databases, volumes and buckets first')
    .option('--no-open', 'do not open a browser')
    .addOption(inspectOption('enable debugging: port 9229 for the first service, 9230 for the second, and so on'))
    .addHelpText(
      'after',
      `
The directory holds a p2p.yaml, one service, or several service folders. A p2p.yaml runs
whole: its databases, services, programs and jobs, under the names that they have in
production. Services and programs run in their source folders.

Pages open in your browser and reload on save. If a service's new version fails to
start, the previous one keeps running, unless it stores files. The node listens only on
127.0.0.1, and keeps its state in .p2p. Add --profile dev to any command to use it.

Development-only settings (never included in a bundle):
  secrets        p2p secrets set shop/smtp_password --profile dev
  configuration  config.dev.yaml next to main.ts
  commands       "dev: npm run watch" for a service in p2p.yaml
  other keys     environments.local in p2p.yaml

Examples:
  p2p dev
  p2p dev --reset
  p2p dev ./services --inspect
`,
    )

/**
 * `p2p dev`: runs the project or the services in a folder on a development node, and reloads each service on every save.
 * @returns the exit code
 */
async function dev(cli: CliContext, directory: string | undefined, flags: Flags): Promise<number> {
  const shown = directory ?? '.'
  requireFolder(cli, shown)
  const folder = realpathSync(resolve(cli.workingDirectory, shown))
  const project = projectOf(cli, folder)
  if (!project && serviceFolders(folder).length === 0)
    throw usageError(
      `No service found in ${shown}: neither it nor its subdirectories contain main.ts, main.js, manifest.json or a Python service. Create one with p2p init. For a web app, write a p2p.yaml with p2p init --from .`,
    )

  const root = project?.folder ?? folder
  const fixedPorts = project?.services.flatMap(({ keys }) => Object.values(keys.ports ?? {}))
  const developed = new DevelopedProject(cli, project, {
    folder,
    ports: await freeSitePorts(root, new Set(fixedPorts), flags.sitePort),
    resets: flags.reset === true,
    inspectPort: flags.inspect === true ? INSPECT_PORT : flags.inspect || undefined,
    onSite(url) {
      if (flags.open && cli.stderr.isTTY === true) openBrowser(url, cli.platform, cli.environment)
    },
  })

  const config = await nodeConfig(root, flags.port, cli.environment['P2P_CONTAINER_ENGINE'])
  const context = await cli.loadNodeRunner()
  const interruption = cli.interruption()
  const session = new DevSession(cli, developed, join(root, '.p2p'))
  try {
    return await context.runNode({
      config,
      unlock: { kind: 'plot' },
      joinToken: undefined,
      cannotRestart: 'p2p dev always runs the installed release; install the new version with npm',
      signal: interruption.signal,
      onEvent: (event) => session.event(event),
      onLine: (line) => session.line(line),
      development: developed,
      onStarted: (services) => session.started(services),
    })
  } finally {
    await session.stop()
    interruption.dispose()
  }
}

/** Below a project's folder, its file counts only if it lists a service there. */
function projectOf(cli: CliContext, folder: string): LocalProject | undefined {
  const project = findLocalProject(cli, folder)
  if (!project || project.folder === folder) return project

  const listed = project.services.flatMap(({ keys: { path } }) =>
    path === undefined ? [] : resolve(project.folder, path),
  )
  return listed.some((path) => isWithin(path, folder)) ? project : undefined
}
