const nameLengthMax = 63
const extensions = /(\.(iso|img|raw|qcow2?|vmdk|vhdx?|vdi|tar|gz|xz|zst|bz2|zip))+$/

/** imageName proposes a name for the image in a file: debian-13-1-0-amd64 for debian-13.1.0-amd64.iso. */
export function imageName(file: string): string {
  const name = file.toLowerCase().replace(extensions, '').replace(/[^a-z\d]+/g, '-')
  return name.slice(0, nameLengthMax).replace(/^-|-$/g, '')
}
