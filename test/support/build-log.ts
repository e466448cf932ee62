/** Matches a build's log if pip, uv, Go or Maven has installed a package. */
export const INSTALLS_PACKAGES = /Successfully installed|Installed \d+ package|go: downloading|Downloaded from/
