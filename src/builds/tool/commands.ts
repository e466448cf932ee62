/* The commands that install and build each kind of project. The package managers do the work. */
import { join } from 'node:path'
import { has, text } from '../detect/project.ts'
import { go } from './go-commands.ts'
import { java } from './java-commands.ts'
import { packageCommands } from './package-commands.ts'
import { python } from './python-commands.ts'
import type { BuildSourceFiles } from './source-files.ts'
import { type BuildCommands, locked, type CommandSettings, type Toolchain } from './toolchain.ts'

const composer: Toolchain = ({ folder }, absolute) => {
  if (!has(absolute, 'composer.json')) return undefined
  // On a node that runs as root, Composer would skip the project's plugins.
  const line = 'COMPOSER_ALLOW_SUPERUSER=1 composer install --no-dev --no-interaction --optimize-autoloader'
  return { install: [locked(line, folder, 'composer.lock', 'composer update --lock')], build: [] }
}

const bundler: Toolchain = ({ folder }, absolute) => {
  if (!has(absolute, 'Gemfile')) return undefined
  const mode = has(absolute, 'Gemfile.lock') ? 'deployment true' : 'path vendor/bundle'
  const line = `bundle config set --local ${mode} && bundle config set --local without development:test && bundle install`
  return {
    install: [locked(line, folder, 'Gemfile.lock', 'bundle install')],
    build: railsAssets(absolute).map((each) => ({ line: each, folder })),
  }
}

export function railsAssets(absolute: string): string[] {
  // Rails does not boot without a key, although assets need none. Versions before 7.1 ignore SECRET_KEY_BASE_DUMMY.
  const assets = `RAILS_ENV=production SECRET_KEY_BASE_DUMMY=1 SECRET_KEY_BASE=\${SECRET_KEY_BASE:-unused} ruby bin/rails assets:precompile`
  // Before version 7, Rails depends on Sprockets even if the app does not load it.
  const hasAssets =
    has(absolute, 'bin/rails') &&
    /\b(propshaft|sprockets)\b/.test(text(absolute, 'Gemfile') + text(absolute, 'Gemfile.lock')) &&
    !/^# *require .sprockets\/railtie/m.test(text(absolute, 'config/application.rb'))
  const hasPacks =
    has(absolute, 'bin/rails') && /^gem .(webpacker|shakapacker|vite_rails)\b/m.test(text(absolute, 'Gemfile'))
  return hasAssets || hasPacks ? [assets] : []
}

/** Assets are built before the frameworks that collect or embed them. */
const TOOLCHAINS: readonly Toolchain[] = [composer, packageCommands, bundler, python, go, java]

/** Returns the commands that a service's files call for. */
export function buildCommands(source: BuildSourceFiles, service: CommandSettings = {}): Required<BuildCommands> {
  const found = TOOLCHAINS.flatMap((toolchain) => toolchain(source, join(source.root, source.folder), service) ?? [])
  return {
    setup: found.flatMap(({ setup = [] }) => setup),
    finish: found.flatMap(({ finish = [] }) => finish),
    files: found.flatMap(({ files = [] }) => files),
    install: found.flatMap(({ install }) => install),
    build: found.flatMap(({ build }) => build),
    notes: found.flatMap(({ notes = [] }) => notes),
  }
}
