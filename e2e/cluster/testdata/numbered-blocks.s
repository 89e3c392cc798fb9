# A boot sector that writes consecutive numbers to a ring of blocks, 128 KiB apart. It is light enough for nested emulation.
# --defsym sets ring, the number of blocks (a power of two), and ticks, the pause before each write in 1/18 s.
# The BIOS does not negotiate a write cache, so QEMU flushes each write before it completes.
# It continues after the highest number on the disk, and prints each number in hexadecimal once it is written.
# It ends that line when it has read the next block, so after a complete line its next request is a write.
# If a block lacks the number of the previous lap, or the disk fails, it prints "!" and halts.
	.code16
	.set buffer, 0x8000

	xor %ax, %ax
	mov %ax, %ds
	mov %ax, %ss
	mov $0x7c00, %sp
	sti
	xor %ebp, %ebp		# the highest number
	mov $ring, %edi		# the current number
scan:	mov $0x42, %ah
	call disk
	cmp buffer, %ebp
	cmovb buffer, %ebp
	dec %edi
	jnz scan
	mov %ebp, %edi

next:	inc %edi
	mov $0x42, %ah
	call disk
	mov %edi, %eax
	sub $ring, %eax
	jnc check
	xor %eax, %eax
check:	cmp buffer, %eax
	jne lost
	mov $10, %al
	call print
	mov $ticks, %cx
pause:	hlt			# until the next timer tick
	loop pause
	mov %edi, buffer
	mov $0x43, %ah
	call disk
	mov $8, %cx
digit:	rol $4, %edi
	mov %di, %bx
	and $15, %bx
	mov digits(%bx), %al
	call print
	loop digit
	jmp next

lost:	mov $33, %al
	call print
	cli
	hlt

# disk reads (AH = 0x42) or writes (0x43) the two sectors in the middle of the current block, which touch two qcow2 clusters.
disk:	mov %edi, %ebx
	and $ring-1, %ebx
	shl $8, %ebx
	add $127, %ebx
	mov %ebx, sector
	mov $0, %al
	mov $0x80, %dl
	mov $packet, %si
	int $0x13
	jc lost
	ret

print:	mov $0x3f8, %dx
	out %al, %dx
	ret

digits:	.ascii "0123456789abcdef"
packet:	.word 16, 2, buffer, 0
sector:	.quad 0
	.org 510
	.word 0xaa55
