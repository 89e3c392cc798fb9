// These only direct the user to the import. The node decides by the content whether a file is an image.

export const isVMArchive = (name: string): boolean => /\.(ova|vma(\.(zst|gz|lzo))?)$/i.test(name)

export const isVMFile = (name: string): boolean => isVMArchive(name) || /\.(ovf|vmx|vmtx|conf)$/i.test(name)
