import { railsAssets } from '../tool/commands.ts'
import { text } from '../detect/project.ts'
import { type Template } from './template.ts'

export const ruby: Template = (app) => {
  const lock = text(app.folder, 'Gemfile.lock')
  const locks = (gem: string): boolean => lock.includes(`\n    ${gem} (`)
  const readsFiles = /\b(gemspec|path|eval\w*|require_relative|load|Dir|File|IO)\b/.test(
    text(app.folder, 'Gemfile').replaceAll(/^\s*#.*/gm, ''),
  )
  // A lock file from a Mac may name only its own platform. Adding this one keeps the versions.
  const platforms = /^PLATFORMS\n((?: .*\n)*)/m.exec(lock)?.[1] ?? 'ruby'
  const isPortable =
    /\bruby\b/.test(platforms) || ['x86_64', 'aarch64'].every((cpu) => platforms.includes(`${cpu}-linux`))
  const addPlatform =
    'grep -q "^  $(uname -m)-linux" Gemfile.lock || BUNDLE_FROZEN=false bundle lock --add-platform "$(uname -m)-linux"'
  const isSeparate = isPortable && !readsFiles && !app.has('vendor/cache') && !app.has('.bundle/config')
  return [
    `FROM ruby:${app.version('ruby')}`,
    app.timeZones(),
    ...app.packages([
      ...(locks('ruby-vips') ? ['libvips'] : []),
      ...(locks('pg') && app.has('db/structure.sql') ? ['postgresql-client'] : []),
    ]),
    ...app.node(app.has('package.json') || (locks('execjs') && !locks('mini_racer'))),
    ...app.user(),
    `ENV RAILS_ENV=production RACK_ENV=production BUNDLE_WITHOUT=development:test${lock && ' BUNDLE_FROZEN=true'}`,
    `ENV PATH=${app.directory}/bin:$PATH`,
    ...app.steps({
      inputs: isSeparate &&
        app.source.folder === '' && ['Gemfile', 'Gemfile.lock', '.ruby-version', '.tool-versions', 'mise.toml'],
      install: [...(isPortable ? [] : [addPlatform]), 'bundle install'],
      build: railsAssets(app.folder),
    }),
  ]
}
