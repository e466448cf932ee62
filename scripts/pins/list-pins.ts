import { globSync, readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { type Pin, PINS } from '../../src/base/pins.ts'

const TEMPLATES = resolve(import.meta.dirname, '../../templates/apps')

/** Where the releases of an image that a template pins are listed. */
const IMAGE_SOURCES: Readonly<Record<string, Pick<Pin, 'registry' | 'package'>>> = {
  'miniflux/miniflux': { registry: 'go', package: 'miniflux.app/v2' },
}

/** Returns the table of pins, and those of the built-in templates. A template holds its own, because users get a copy of its files. */
export function allPins(): Map<string, Pin> {
  return new Map<string, Pin>([...Object.entries(PINS), ...templatePackages(), ...templateImages()])
}

function templatePackages(): [string, Pin][] {
  return readTemplates('*/package.json').flatMap((text) => {
    const { dependencies = {} } = JSON.parse(text) as { dependencies?: Record<string, string> }
    return Object.entries(dependencies).map(([name, version]): [string, Pin] => [
      name,
      { version, registry: 'npm', package: name },
    ])
  })
}

function templateImages(): [string, Pin][] {
  const exactTags = readTemplates('*/p2p.yaml').flatMap((text) => [
    ...text.matchAll(/\bimage: (\S+):v?(\d+\.\d+\.\d+)/g),
  ])
  return exactTags.map(([, image = '', version = '']) => {
    const source = IMAGE_SOURCES[image]
    if (!source)
      throw new Error(
        `A template pins ${image}. Add where its releases are listed to IMAGE_SOURCES in ${import.meta.filename}`,
      )
    return [image.replace(/.*\//, ''), { version, ...source }]
  })
}

function readTemplates(pattern: string): string[] {
  const files = globSync(pattern, { cwd: TEMPLATES }).sort()
  return files.map((file) => readFileSync(join(TEMPLATES, file), 'utf8'))
}
