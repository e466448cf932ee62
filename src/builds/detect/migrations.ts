import { posix } from 'node:path'
import { readPackageJson } from '../packing/installed-packages.ts'
import { COMMENT } from './app-code.ts'
import { dependencyNames } from './dependencies.ts'
import { prismaMigration } from './prisma.ts'
import { expandScript } from './procfile.ts'
import { has, names, text } from './project.ts'

/** Matches a command that migrates a database. */
export const MIGRATES =
  /\bmigrat(e|ions?:(run|up))\b|\bdb:prepare\b|\bprisma db push\b|\b(db|alembic) upgrade\b|\bflask deploy\b/
const SCRIPTS = [
  'migrate:deploy',
  'db:deploy',
  'migrate:prod',
  'db:migrate',
  'migrate',
  'migration:run',
  'migrate:latest',
  'migrate:up',
  'migration:up',
  'migrations:run',
  'prestart',
]
/** These may drop data, ask questions, or need a file that is not deployed. */
const FOR_DEVELOPMENT =
  /\b(dev|development|reset|fresh|push|seed|generate|make|rollback|undo|down|dotenv|docker|build)\b|--env-file\b/
/** A release command gets the service's variables, so it needs no such file. */
const USUAL_ENV_FILE = / --env-file(-if-exists)?[ =](\.\/)?\.env(?= )/g

/** Whether a script does nothing but migrate, perhaps in another folder. */
export function onlyMigrates(script: string): boolean {
  const command = script.replace(/^cd \S+ && /, '')
  return MIGRATES.test(command) && !/[&;|]|\b(run-[sp]|npm-run-all|build)\b/.test(command)
}

interface Migration {
  command: string
  /** The tool's file of settings, if it has a section for development but none for production. */
  lacksProduction?: string
}

/** Finds how an app migrates its database if its framework does not. @returns a command, or what the user has to do */
export function migrationOf(folder: string): Migration | { advice: string } | undefined {
  const { scripts = {}, devDependencies = {} } = readPackageJson(folder)
  const packages = [...dependencyNames(folder), ...Object.keys(devDependencies)]
  const fileNamed = (start: string): string | undefined => names(folder, '.').find((name) => name.startsWith(start))
  const drizzle = fileNamed('drizzle.config.')
  if (drizzle !== undefined && !has(folder, /\bout:\s*["']([^"']+)/.exec(text(folder, drizzle))?.[1] ?? 'drizzle'))
    return { advice: 'Run "drizzle-kit generate", commit its files, and set "release: drizzle-kit migrate"' }
  const own = SCRIPTS.filter((name) => name in scripts && (name !== 'prestart' || MIGRATES.test(String(scripts[name]))))
    .map((name) => expandScript(folder, `npm run ${name}`).replaceAll(USUAL_ENV_FILE, ''))
    .find((line) => !FOR_DEVELOPMENT.test(line))
  const prisma = prismaMigration(folder)
  const tools: [isUsed: unknown, command: string][] = [
    [prisma, prisma ?? ''],
    [drizzle, 'drizzle-kit migrate'],
    [fileNamed('knexfile.'), 'knex migrate:latest'],
    [packages.includes('sequelize-cli'), 'sequelize-cli db:migrate'],
    [packages.includes('node-pg-migrate'), 'node-pg-migrate up'],
    [packages.includes('payload') && has(folder, 'src/migrations'), 'payload migrate'],
    [has(folder, 'Rakefile') && has(folder, 'db/migrate'), 'bundle exec rake db:migrate'],
    [packages.includes('robmorgan/phinx'), 'php vendor/bin/phinx migrate'],
    [packages.includes('flask-migrate') && has(folder, 'migrations'), 'python3 -m flask db upgrade'],
    [has(folder, 'alembic.ini'), 'python3 -m alembic upgrade head'],
  ]
  const build = scripts['heroku-postbuild'] ?? scripts['build'] ?? ''
  const ofBuild = (
    onlyMigrates(build) ? [build] : [build, scripts['build'] ?? ''].flatMap((line) => line.split(' && '))
  ).find((step) => MIGRATES.test(step) && !/^(run-[sp]|npm-run-all) /.test(step) && !FOR_DEVELOPMENT.test(step))
  const command = own ?? ofBuild ?? tools.find(([isUsed]) => isUsed)?.[1]
  if (command === undefined) return goMigration(folder)
  return withSettings(folder, command)
}

/** Every build compiles such a program. Its arguments are left to the user, because a wrong guess could drop the tables at each deploy. */
function goMigration(folder: string): { advice: string } | undefined {
  const name = has(folder, 'go.mod') ? names(folder, 'cmd').find((each) => each.includes('migrat')) : undefined
  if (name === undefined) return undefined

  return { advice: `Set "release" to bin/${name}, with the arguments that only apply new migrations` }
}

/** Knex and Sequelize use the section of their settings that NODE_ENV names, which is `production` in a deploy. */
function withSettings(folder: string, command: string): Migration {
  const [, tool] = /^(?:npx )?(knex|sequelize)(?:-cli)? (?:migrate:latest|db:migrate)$/.exec(command) ?? []
  if (tool === undefined) return { command }
  const candidates =
    tool === 'knex' ? names(folder, '.').filter((name) => name.startsWith('knexfile.')) : sequelizeFiles(folder)
  const file = candidates.find((path) => has(folder, path))
  if (file === undefined) return { command }
  const source = text(folder, file).replaceAll(COMMENT, '')
  const hasSection = (name: string): boolean => new RegExp(`\\b${name}["']? *[:,=}]`).test(source)
  const lacksProduction = hasSection('development') && !hasSection('production')
  return {
    command: lacksProduction ? `${command} --env development` : command,
    ...(lacksProduction && { lacksProduction: file }),
  }
}

function sequelizeFiles(folder: string): string[] {
  const [, value] = /\bconfig["']? *: *([\w.]+\([^)]*\)|\S+)/.exec(text(folder, '.sequelizerc')) ?? []
  if (value === undefined) return ['config/config.json', 'config/config.js']
  return [posix.join('.', ...Array.from(value.matchAll(/["']([^"']+)["']/g), ([, part = '']) => part))]
}
