/* The templates in templates/apps. Each has a scenario in test/faults/templates/. */
import { randomBytes } from 'node:crypto'
import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { DeployError } from '../base/errors.ts'
import { didYouMean } from '../base/text/did-you-mean.ts'
import { releaseDirectory } from '../platform/release-files.ts'
import {
  CATALOGUE_PREFIX,
  type RenderedTemplate,
  type TemplateSummary,
  type TemplateRequest,
} from './contract/templates.ts'
import { templateHosts } from './template-hosts.ts'

const UNTIL_OPENED = 'Only operators of the cluster can open the site until you set "login: none" in the file'
/** How a user first gets into the application. */
const FIRST_STEPS = {
  password: 'Sign in as admin. To see the generated password, run: p2p exec PROJECT-web -- printenv ADMIN_PASSWORD',
  installer: `Create the admin in the application's installer. ${UNTIL_OPENED}`,
  default: `Sign in as admin with the password admin, and change it. ${UNTIL_OPENED}`,
  database: 'Choose PostgreSQL, and sign in with the user and password from: p2p db url PROJECT-db',
}

const APPS: [name: string, title: string, text: string, TemplateSummary['tested'], keyof typeof FIRST_STEPS][] = [
  ['wordpress', 'WordPress', 'A website or blog, with MariaDB', 'stand-in', 'installer'],
  ['gitea', 'Gitea', 'Git hosting and code review, with PostgreSQL', 'stand-in', 'installer'],
  ['redmine', 'Redmine', 'An issue tracker, with PostgreSQL', 'stand-in', 'default'],
  ['mediawiki', 'MediaWiki', 'A public wiki, with MariaDB', 'stand-in', 'password'],
  ['miniflux', 'Miniflux', 'A feed reader, with PostgreSQL', 'stand-in', 'password'],
  ['adminer', 'PostgreSQL with Adminer', 'A database, and a web interface for it', 'stand-in', 'database'],
  ['node-red', 'Node-RED', 'Automation with a visual editor', 'no', 'password'],
  ['verdaccio', 'Verdaccio', 'A private npm registry', 'no', 'password'],
  ['tiddlywiki', 'TiddlyWiki', 'A personal wiki', 'no', 'password'],
]

export const BUILT_IN: readonly TemplateSummary[] = APPS.map(([name, title, description, tested]) => ({
  name,
  title,
  description,
  tested,
}))

export function unknownTemplate(name: string, known: readonly TemplateSummary[]): DeployError {
  const names = known.map((template) => template.name)
  const meant = names.find((each) => each === CATALOGUE_PREFIX + name) ?? didYouMean(name, names)
  const fix = meant === undefined ? 'To list the templates, run: p2p templates' : `Did you mean ${meant}?`
  return new DeployError('P2P_DEPLOY_INVALID', `Template ${JSON.stringify(name)} not found. ${fix}`)
}

/** Returns undefined if no built-in template has that name. A deploy generates any of the secrets that the caller does not store. */
export async function renderBuiltIn(request: TemplateRequest): Promise<RenderedTemplate | undefined> {
  const app = APPS.find(([name]) => name === request.template)
  if (!app) return undefined
  const [name, , , , firstStep] = app
  const hosts = templateHosts(request)
  const fill = (text: string): string =>
    text
      .replaceAll('PROJECT', request.project)
      .replaceAll('{{host}}', hosts.main)
      .replaceAll('{{staging-host}}', hosts.other('staging'))
  const folder = join(releaseDirectory(), 'templates', 'apps', name)
  const paths = [...new Set(['p2p.yaml', ...(await readdir(folder))])]
  const secrets: Record<string, string> =
    firstStep === 'password' ? { ADMIN_PASSWORD: randomBytes(16).toString('hex') } : {}
  return {
    files: await Promise.all(
      paths.map(async (path) => ({ path, text: fill(await readFile(join(folder, path), 'utf8')) })),
    ),
    notes: [fill(FIRST_STEPS[firstStep])],
    secrets,
    passwords: Object.keys(secrets),
  }
}
