#include "textflag.h"

// A processor has two units that can compute a CRC: one for the instruction CRC32, one for multiplication without carry.
// hash/crc32 uses the first. Here each takes half of the bytes, at the same time. Two changes of a message keep its CRC:
//
//  1. Bytes become zeros, and their own CRC is added (XOR) to the four bytes behind them.
//  2. 16 bytes become zeros, are multiplied by a constant, and are added to the 16 bytes one block later. This is "folding":
//     Gopal and others, "Fast CRC Computation for Generic Polynomials Using PCLMULQDQ Instruction", Intel, 2009.
//
// Of each 64 bytes the first 32 go the first way, the others the second. In the end all is zero but half of the last block.

// x^(2048+31) and x^(2048-33) modulo the polynomial, with the lowest power in bit 31. A block has 2048 bits.
DATA oneBlock<>+0(SB)/8, $0xdcb17aa4
DATA oneBlock<>+8(SB)/8, $0xb9e02b86
GLOBL oneBlock<>(SB), RODATA|NOPTR, $16

// CRC4 goes on with the CRC in AX over the 32 bytes at at(SI).
#define CRC4(at) \
	CRC32Q (at+0)(SI), AX;  \
	CRC32Q (at+8)(SI), AX;  \
	CRC32Q (at+16)(SI), AX; \
	CRC32Q (at+24)(SI), AX

// FOLD moves sum one block on, and adds the 64 bytes at at(SI) to it. It also asks for bytes that come later: a large batch is no
// longer in the nearest caches, and the processor's own look-ahead ends with each page. Asking behind the end does no harm.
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

// LAST goes on with the CRC in AX over the 32 zeros at SI, and over sum.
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
	MOVL           $0xffffffff, AX    // a CRC-32C begins with ones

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
