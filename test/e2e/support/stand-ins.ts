import { execFile, execFileSync } from 'node:child_process'
import { realpathSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import type { StandIn } from '../../../scripts/gallery.ts'
import { GITEA, standInFile } from '../../../scripts/parts.ts'
import { findCommand } from '../../../src/runtime/processes/system-tools.ts'
import type { TestEngine } from './engine.ts'

/** Makes Debian's PHP also read the folder that the official images use. */
const PHP_SETTINGS = 'ENV PHP_INI_SCAN_DIR=:/usr/local/etc/php/conf.d'
const PATH = '/usr/local/bin:/usr/sbin:/usr/bin'

/** The official images that each stand-in replaces, and their settings. COMPOSER_HOME leads to a stand-in's own packages. */
const IMAGES: Record<StandIn, { tags: string[]; settings?: string[] }> = {
  debian: { tags: ['debian:stable-slim'] },
  python: { tags: ['python:3.13'] },
  ruby: {
    tags: ['ruby:3.3'],
    settings: ['ENV GEM_HOME=/usr/local/bundle BUNDLE_APP_CONFIG=/usr/local/bundle LANG=C.UTF-8'],
  },
  php: {
    tags: ['php:8.4-apache', 'composer:2'],
    settings: [
      'EXPOSE 80',
      'STOPSIGNAL SIGWINCH',
      'ENV PHP_INI_DIR=/usr/local/etc/php PHP_INI_SCAN_DIR=:/usr/local/etc/php/conf.d',
      'ENV COMPOSER_HOME=/srv/composer',
    ],
  },
  golang: { tags: ['golang:1.26'], settings: ['ENV GOTOOLCHAIN=local'] },
  maven: {
    tags: [
      'maven:3-eclipse-temurin-21',
      'eclipse-temurin:21-jre',
      'maven:3-eclipse-temurin-17',
      'eclipse-temurin:17-jre',
    ],
    settings: ['ENV MAVEN_ARGS=--quiet JAVA_TOOL_OPTIONS=-XX:TieredStopAtLevel=1'],
  },
  mariadb: {
    tags: ['mariadb:11.8'],
    settings: [
      'ENV MARIADB_VERSION=1:11.8.0',
      'VOLUME /var/lib/mysql',
      'EXPOSE 3306',
      'ENTRYPOINT ["docker-entrypoint.sh"]',
      'CMD ["mariadbd"]',
    ],
  },
  miniflux: {
    tags: ['miniflux/miniflux:2.3.6'],
    settings: ['ENV LISTEN_ADDR=0.0.0.0:8080', 'EXPOSE 8080', 'USER 65534', 'CMD ["miniflux"]'],
  },
  gitea: { tags: ['docker.gitea.com/gitea:28'], settings: ['EXPOSE 22 3000', 'VOLUME /data', 'CMD ["start"]'] },
  wordpress: {
    tags: ['wordpress:apache'],
    settings: [PHP_SETTINGS, 'EXPOSE 80', 'VOLUME /var/www/html', 'CMD ["docker-entrypoint.sh"]'],
  },
  mediawiki: {
    tags: ['mediawiki:1.43'],
    settings: [
      PHP_SETTINGS,
      'EXPOSE 80',
      'WORKDIR /var/www/html',
      'STOPSIGNAL SIGINT',
      'CMD ["php", "-S", "0.0.0.0:80"]',
    ],
  },
  adminer: { tags: ['adminer:6'], settings: ['EXPOSE 8080', 'CMD ["start"]'] },
  redmine: {
    tags: ['redmine:7.0'],
    settings: ['ENV LANG=C.UTF-8', 'EXPOSE 3000', 'VOLUME /usr/src/redmine/files', 'CMD ["start"]'],
  },
  postgres: {
    tags: ['postgres:17'],
    settings: [
      `ENV PATH=/usr/lib/postgresql/17/bin:${PATH} PG_MAJOR=17 PGDATA=/var/lib/postgresql/data`,
      'VOLUME /var/lib/postgresql/data',
      'EXPOSE 5432',
      'STOPSIGNAL SIGINT',
      'ENTRYPOINT ["docker-entrypoint.sh"]',
      'CMD ["postgres"]',
    ],
  },
}

export function tagsOf(name: StandIn): string[] {
  return IMAGES[name].tags
}

/** Gives an engine a stand-in from scripts/stand-ins, so that a deploy finds the official names there. @returns its first name */
export async function loadStandIn(engine: TestEngine, name: StandIn): Promise<string> {
  const {
    tags: [tag = '', ...others],
    settings = [],
  } = IMAGES[name]
  const changes = [`ENV PATH=${PATH}`, ...settings].map((line) => `--change=${line}`)
  await promisify(execFile)('/usr/bin/docker', [
    `--host=unix://${engine.socketPath}`,
    'import',
    ...changes,
    standInFile(name),
    tag,
  ])
  if (name === 'gitea') {
    const container = engine.docker('create', tag).trim()
    engine.docker('cp', join(GITEA, 'gitea'), `${container}:/usr/local/bin`)
    engine.docker('commit', container, tag)
  }
  for (const other of others) engine.docker('tag', tag, other)
  return tag
}

/** Gives an engine the part of Node.js's image that a generated Dockerfile copies, made from the Node.js and npm that run the tests. */
export function loadNodeStandIn(engine: TestEngine, directory: string): void {
  const npm = join(realpathSync(findCommand('npm', '/') ?? 'npm'), '../..')
  const script = `mkdir -p usr/local/bin usr/local/lib/node_modules
    cp "$0" usr/local/bin/node
    cp -RL "$1" usr/local/lib/node_modules/npm
    ln -s ../lib/node_modules/npm/bin/npm-cli.js usr/local/bin/npm
    tar -cf node.tar usr`
  execFileSync('sh', ['-ec', script, process.execPath, npm], { cwd: directory })
  engine.docker('import', join(directory, 'node.tar'), 'node:24-slim')
}
