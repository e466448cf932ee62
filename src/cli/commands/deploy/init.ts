import { mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join, relative, resolve } from 'node:path'
import { type Command, Option } from '@commander-js/extra-typings'
import { type CliError, usageError } from '../../../base/errors.ts'
import { parseDefaultDomain } from '../../../base/net/default-host.ts'
import { isServiceName, nearServiceName } from '../../../base/services/service-name.ts'
import { pythonDirectory } from '../../../platform/release-files.ts'
import { linkPackage } from '../../develop/link-package.ts'
import { packageRoot } from '../../../client/package-root.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, withConnection } from '../../../client/options.ts'
import type { ProjectDefaults } from '../../../client/session/project-defaults.ts'
import { styler } from '../../../client/terminal/style.ts'

const SUFFIX = '.template'

export function register(command: Command, wrap: ActionWrapper): void {
  initCommand(command).action(wrap(init))
}

type InitFlags = FlagsOf<typeof initCommand>

const initCommand = (command: Command) =>
  withConnection(command)
    .argument('[name]')
    .option('--directory <path>', 'directory to create (default: the service name)')
    .addOption(new Option('--class', 'use a class with decorators instead of a service definition').conflicts('web'))
    .option('--web', 'include a web page')
    .addOption(
      new Option('--python', 'write the service in Python').conflicts([
        'class',
        'web',
        'from',
        'dockerfile',
        'template',
      ]),
    )
    .addOption(
      new Option('--from <folder>', 'write a p2p.yaml for the existing application in this folder instead').conflicts([
        'directory',
        'class',
        'web',
      ]),
    )
    .addOption(
      new Option('--dockerfile', "write the application's generated Dockerfile into its folder, for editing").conflicts(
        ['directory', 'class', 'web'],
      ),
    )
    .addOption(
      new Option('--template <template>', 'write a project for an application that "p2p templates" lists').conflicts([
        'class',
        'web',
        'from',
        'dockerfile',
      ]),
    )
    .option('--host <host>', "with --template: the project's hostname")
    .option('--domain <domain>', "with --from or --template: use the host NAME.DOMAIN (default: the cluster's domain)")
    .addHelpText(
      'after',
      '\nExamples:\n  p2p init shop\n  p2p init shop --web\n  p2p init shop --python\n  p2p init shop --class --directory services/shop\n  p2p init --from .\n  p2p init --dockerfile\n  p2p init blog --template wordpress\n',
    )

/** `p2p init NAME`: creates a working service with tests from the templates. */
async function init(cli: CliContext, name: string | undefined, flags: InitFlags): Promise<void> {
  if (name !== undefined && !isServiceName(name)) throw badName(name)
  if (flags.template !== undefined) return initFromTemplate(cli, flags.template, name, flags)
  if (flags.host !== undefined) throw usageError('--host requires --template')
  const unused = (['domain', 'url', 'profile'] as const).find((flag) => flags[flag] !== undefined)
  if (unused && (flags.dockerfile || flags.from === undefined))
    throw usageError(`--${unused} applies only when --from or --template writes a project file`)
  if (flags.dockerfile)
    return (await import('../../../project-file/init/write-dockerfile.ts')).writeDockerfile(
      cli,
      flags.from ?? '.',
      name,
    )
  if (flags.from !== undefined)
    return (await import('../../../project-file/init/write-project-file.ts')).writeProjectFile(
      cli,
      flags.from,
      name,
      await defaultsOf(cli, flags),
      flags,
    )
  if (name === undefined) {
    throw usageError('Missing argument: specify a name for a new service, or --from FOLDER for an existing application')
  }
  const folder = resolve(cli.workingDirectory, flags.directory ?? name)
  refuseUsed(folder, flags.directory ?? name)
  const base = flags.python ? 'service-python' : 'service'
  const templates = [base, ...(flags.class ? ['service-class'] : []), ...(flags.web ? ['service-web'] : [])]
  const files = new Map(templates.flatMap((template) => readTemplate(join(packageRoot(), 'templates', template))))
  mkdirSync(folder, { recursive: true })
  for (const [file, text] of files) {
    mkdirSync(dirname(join(folder, file)), { recursive: true })
    writeFileSync(join(folder, file), fillTemplate(text, name))
  }
  const style = styler(cli.stderr, cli.environment)
  const shown = shownPath(cli, folder)
  const editorHint = prepareEditor(folder, shown, flags)
  cli.stderr.write(`Wrote ${shown}: ${[...files.keys()].sort().join(', ')}
${editorHint}Next:
  ${style('cyan', `p2p test ${shown}`)}      run its tests
  ${style('cyan', `p2p dev ${shown}`)}       run it locally and reload on every save
  ${style('cyan', `p2p deploy ${shown}`)}    deploy it to a cluster
`)
}

/** @returns a line on what the user's editor still needs, if anything */
function prepareEditor(folder: string, shown: string, { python }: InitFlags): string {
  if (python)
    return `To get the types of layers.service in your editor, add this to its search path: ${pythonDirectory()}\n`

  const hasNodeTypes = linkPackage(folder)
  return hasNodeTypes
    ? ''
    : `To get Node.js types in your editor, run this in ${shown}: npm install --save-dev @types/node\n`
}

async function defaultsOf(cli: CliContext, flags: InitFlags): Promise<ProjectDefaults> {
  const typed = flags.domain === undefined ? undefined : { domain: parseDefaultDomain(flags.domain) }
  // A template names its own versions.
  if (typed && flags.template !== undefined) return typed
  const { findProjectDefaults } = await import('../../../client/session/project-defaults.ts')
  return { ...(await findProjectDefaults(cli, flags)), ...typed }
}

async function initFromTemplate(
  cli: CliContext,
  template: string,
  name: string | undefined,
  flags: InitFlags,
): Promise<void> {
  const project = name ?? template.replace(/^.*\//, '').toLowerCase()
  if (!isServiceName(project)) throw usageError('The project needs a name: p2p init NAME --template TEMPLATE')
  const folder = resolve(cli.workingDirectory, flags.directory ?? project)
  refuseUsed(folder, flags.directory ?? project)
  const request = { template, project, host: flags.host, domain: (await defaultsOf(cli, flags)).domain }
  const { writeTemplate } = await import('../../deploy/write-template.ts')
  await writeTemplate(cli, request, { folder, shown: shownPath(cli, folder), flags })
}

function shownPath(cli: CliContext, folder: string): string {
  const path = relative(cli.workingDirectory, folder) || '.'
  return /^[\w./:\\-]+$/.test(path) ? path : `"${path}"`
}

/**
 * Returns a template's files as pairs of name and content. The template for `.gitignore` is stored without the leading dot, because npm does
 * not publish files named `.gitignore`.
 */
function readTemplate(directory: string): [string, string][] {
  const files = readdirSync(directory, { recursive: true, encoding: 'utf8' }).filter((path) => path.endsWith(SUFFIX))
  return files.map((file) => {
    const name = file.slice(0, -SUFFIX.length)
    return [name === 'gitignore' ? '.gitignore' : name, readFileSync(join(directory, file), 'utf8')]
  })
}

function fillTemplate(text: string, name: string): string {
  // npm package names must be lower case.
  return text.replaceAll('{{name}}', name).replaceAll('{{package}}', name.toLowerCase())
}

/** @throws {CliError} P2P_CLI_USAGE if the target is a file or a non-empty directory */
function refuseUsed(folder: string, shown: string): void {
  const found = statSync(folder, { throwIfNoEntry: false })
  if (found && !found.isDirectory()) throw usageError(`${shown} is a file; choose another --directory`)
  if (found && readdirSync(folder).length > 0) {
    throw usageError(`${shown} is not empty; nothing was changed. Choose another --directory`)
  }
  const parent = statSync(dirname(folder), { throwIfNoEntry: false })
  if (parent && !parent.isDirectory()) throw usageError(`${dirname(folder)} is not a directory`)
}

function badName(name: string): CliError {
  const near = nearServiceName(name)
  const suggestion = near === undefined ? '' : `. Try ${near}`
  return usageError(
    `Invalid service name "${name}": use 1 to 63 letters, digits, "_" or "-", starting with a letter${suggestion}`,
  )
}
