/** Fields that occur in a W3C Web Application Manifest but not in a service manifest. */
const WEB_APP_FIELDS = ['start_url', 'icons', 'short_name', 'theme_color', 'background_color', 'display']
const SERVICE_FIELDS = ['kind', 'exec', 'container', 'web', 'permissions', 'version']

/** Whether a `manifest.json` is a web app manifest rather than a service manifest. Both use the same file name. */
export function isWebAppManifest(manifest: unknown): boolean {
  if (typeof manifest !== 'object' || manifest === null) return false
  return WEB_APP_FIELDS.some((name) => name in manifest) && !SERVICE_FIELDS.some((name) => name in manifest)
}
