from django.db import transaction
from django.forms import modelform_factory
from django.http import Http404, HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.tasks.exceptions import TaskResultDoesNotExist, TaskResultMismatch
from django.views.decorators.http import require_POST

from .models import Order
from .tasks import send_receipt, sum_up_sales

OrderForm = modelform_factory(Order, fields=["email", "total"])


def orders(request: HttpRequest) -> HttpResponse:
    form = OrderForm(request.POST if request.method == "POST" else None)
    if not form.is_valid():
        return render(request, "orders.html", {"form": form, "orders": Order.objects.order_by("-id")[:20]})
    with transaction.atomic():
        order = form.save()
        send_receipt.enqueue(order.id)  # It waits for the commit, so a worker finds the order.
    return redirect("orders")


@require_POST
def start_report(request: HttpRequest) -> HttpResponse:
    return redirect("report", sum_up_sales.enqueue().id)


def report(request: HttpRequest, result_id: str) -> HttpResponse:
    try:
        result = sum_up_sales.get_result(result_id)
    except (TaskResultDoesNotExist, TaskResultMismatch):
        raise Http404("There is no such report, or it has expired.") from None
    return render(request, "report.html", {"result": result})
