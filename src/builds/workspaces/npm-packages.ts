import { matches, text } from '../detect/project.ts'

/** Lists the packages that a package.json takes from other folders or archives, relative to its own folder. */
export function npmSiblings(folder: string): string[] {
  const sections = matches(text(folder, 'package.json'), /"(?:\w*ependencies|overrides|resolutions)"\s*:\s*\{([^}]*)/g)
  return matches(sections.join('\n'), /: *"(?:(?:file|link|portal):(?!\/)|(?=\.\.?\/))([^"\n]+)"/g)
}
