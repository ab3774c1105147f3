#include "textflag.h"

// The CPU can compute a CRC with the CRC32 instruction, as hash/crc32 does, or with carry-less
// multiplication. This code uses both execution units in parallel, each for half of the input.
// It relies on two transformations that preserve the CRC of a message:
//
//  1. Zero a run of bytes and XOR its CRC into the next four bytes.
//  2. Multiply 16 bytes by a constant, XOR the product into the 16 bytes one block later, and
//     zero the original bytes. This is "folding"; see
//     Gopal et al., "Fast CRC Computation for Generic Polynomials Using PCLMULQDQ Instruction", Intel, 2009.
//
// In each 64 bytes, the first 32 use method 1 and the last 32 use method 2. At the end, only half
// of the last block is nonzero.

// x^(2048+31) and x^(2048-33) modulo the polynomial, with the lowest power in bit 31. A block has 2048 bits.
DATA oneBlock<>+0(SB)/8, $0xdcb17aa4
DATA oneBlock<>+8(SB)/8, $0xb9e02b86
GLOBL oneBlock<>(SB), RODATA|NOPTR, $16

// CRC4 updates the CRC in AX with the 32 bytes at at(SI).
#define CRC4(at) \
	CRC32Q (at+0)(SI), AX;  \
	CRC32Q (at+8)(SI), AX;  \
	CRC32Q (at+16)(SI), AX; \
	CRC32Q (at+24)(SI), AX

// FOLD advances sum by one block and adds the 64 bytes at at(SI). It also prefetches, because a
// large batch is no longer in the nearest caches and the hardware prefetcher stops at page
// boundaries. Prefetching past the end of the input is harmless.
#define FOLD(at, sum) \
	PREFETCHT0 (at+2048)(SI);       \
	CRC4(at);                       \
	VMOVD      AX, X5;              \
	XORL       AX, AX;              \
	VPXOR      (at+32)(SI), Y5, Y5; \
	VPCLMULQDQ $0x00, Y4, sum, Y6;  \
	VPCLMULQDQ $0x11, Y4, sum, sum; \
	VPXOR      Y5, Y6, Y6;          \
	VPXOR      Y6, sum, sum

// LAST updates the CRC in AX with the 32 zeroed bytes at SI and with sum.
#define LAST(sum) \
	VMOVDQU sum, 32(SI); \
	CRC4(0);             \
	CRC4(32)

// func foldBlocks(p *byte, blocks int) uint32
TEXT ·foldBlocks(SB), NOSPLIT, $64-20
	MOVQ           p+0(FP), SI
	MOVQ           blocks+8(FP), CX
	VBROADCASTI128 oneBlock<>(SB), Y4
	VPXOR          Y0, Y0, Y0
	VPXOR          Y1, Y1, Y1
	VPXOR          Y2, Y2, Y2
	VPXOR          Y3, Y3, Y3
	VMOVDQU        Y0, 0(SP)
	MOVL           $0xffffffff, AX    // CRC-32C initial value

block:
	FOLD(0, Y0)
	FOLD(64, Y1)
	FOLD(128, Y2)
	FOLD(192, Y3)
	ADDQ $256, SI
	DECQ CX
	JNZ  block

	MOVQ SP, SI
	LAST(Y0)
	LAST(Y1)
	LAST(Y2)
	LAST(Y3)
	VZEROUPPER
	NOTL AX
	MOVL AX, ret+16(FP)
	RET

// func hasVPCLMULQDQ() bool
TEXT ·hasVPCLMULQDQ(SB), NOSPLIT, $0-1
	MOVL  $7, AX
	XORL  CX, CX
	CPUID
	BTL   $10, CX
	SETCS ret+0(FP)
	RET
