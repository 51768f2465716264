//go:build seeded

#include "textflag.h"

// clockGettime is called by the runtime in place of the kernel's function of that name, with the C convention: DI is which
// clock, SI where the time goes. It adds seconds to the wall's clock, which is number 0.
TEXT ·clockGettime(SB), NOSPLIT|NOFRAME, $0-0
	PUSHQ	DI
	PUSHQ	SI
	SUBQ	$8, SP
	MOVQ	·kernelClock(SB), AX
	CALL	AX
	ADDQ	$8, SP
	POPQ	SI
	POPQ	DI
	CMPQ	DI, $0
	JNE	done
	MOVQ	·wallAhead(SB), CX
	MOVQ	(CX), CX
	ADDQ	CX, (SI)
done:
	RET

DATA ·clockHook+0(SB)/8, $·clockGettime(SB)
GLOBL ·clockHook(SB), RODATA, $8
